package pool

// fault.go tells operators what an endpoint does wrong. No rule of the pool depends on it.

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
)

// FaultKind is the cause of a failed request or health check.
type FaultKind uint8

// The causes that the pool can tell apart.
const (
	FaultUnknown FaultKind = iota
	FaultSocketMissing
	FaultSocketForbidden
	FaultRefused
	FaultDNS
	FaultUnroutable
	FaultCertificate
	FaultHandshake
	FaultTimeout
	FaultClosed
	FaultStatus
)

// Fault is why a request or a health check failed.
type Fault struct {
	Kind   FaultKind
	Status int // with FaultStatus
}

var errNoDNSAnswer = errors.New("no DNS answer")

// StatusError is a response whose status is a failure.
type StatusError int

// Error implements error.
func (e StatusError) Error() string { return fmt.Sprintf("status %d", int(e)) }

// FaultOf classifies a StatusError, or an error of the network or of TLS. err may be nil.
func FaultOf(err error) Fault {
	if status, ok := errors.AsType[StatusError](err); ok {
		return Fault{Kind: FaultStatus, Status: int(status)}
	}
	return Fault{Kind: faultKindOf(err)}
}

func faultKindOf(err error) FaultKind {
	op, isNetwork := errors.AsType[*net.OpError](err)
	isSocketDial := isNetwork && op.Op == "dial" && op.Net == "unix"
	_, isDNS := errors.AsType[*net.DNSError](err)
	_, isCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case err == nil:
		return FaultUnknown
	case isSocketDial && errors.Is(err, syscall.ENOENT):
		return FaultSocketMissing
	case isSocketDial && errors.Is(err, syscall.EACCES):
		return FaultSocketForbidden
	case errors.Is(err, syscall.ECONNREFUSED):
		return FaultRefused
	case isDNS, errors.Is(err, errNoDNSAnswer):
		return FaultDNS
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return FaultUnroutable
	case isCertificate:
		return FaultCertificate
	case strings.Contains(err.Error(), "tls: "): // most errors of crypto/tls have no type
		return FaultHandshake
	case errors.Is(err, errNoResponse), isNetwork && op.Timeout():
		return FaultTimeout
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return FaultClosed
	}
	return FaultUnknown
}
