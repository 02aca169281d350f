package pool

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestFaultOf(t *testing.T) {
	dialError := func(network string, err error) error { return &net.OpError{Op: "dial", Net: network, Err: err} }
	for _, tt := range []struct {
		err  error
		want FaultKind
	}{
		{nil, FaultUnknown},
		{errAbandoned, FaultUnknown},
		{dialError("unix", syscall.EACCES), FaultSocketForbidden},
		{dialError("tcp", syscall.EACCES), FaultUnknown},
		{dialError("tcp", syscall.ECONNREFUSED), FaultRefused},
		{syscall.ECONNREFUSED, FaultRefused}, // as from a UDP session
		{dialError("tcp", &net.DNSError{Err: "no answer in time", IsTimeout: true}), FaultDNS},
		{fmt.Errorf("%w for shop", errNoDNSAnswer), FaultDNS},
		{dialError("tcp", syscall.EHOSTUNREACH), FaultUnroutable},
		{dialError("tcp", syscall.ENETUNREACH), FaultUnroutable},
		{dialError("tcp", os.ErrDeadlineExceeded), FaultTimeout},
		{errors.Join(syscall.ECONNRESET, nil), FaultClosed},
		{io.ErrUnexpectedEOF, FaultClosed},
	} {
		want(t, fmt.Sprint(tt.err), FaultOf(tt.err), Fault{Kind: tt.want})
	}
}

// net/http must keep the types of these errors.
func TestFaultsOfHealthChecks(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/close":
			panic(http.ErrAbortHandler)
		case "/hang":
			<-r.Context().Done()
		}
		w.WriteHeader(http.StatusNotFound)
	})
	plain := httptest.NewServer(handler)
	defer plain.Close()
	secure := httptest.NewTLSServer(handler)
	defer secure.Close()
	check := func(server *httptest.Server, probe Probe) Fault {
		probe.HTTP = true
		return FaultOf(probe.Check(t.Context(), server.Listener.Addr().String()))
	}
	want(t, "a 404", check(plain, Probe{}), Fault{Kind: FaultStatus, Status: 404})
	want(t, "a closed connection", check(plain, Probe{Path: "/close"}).Kind, FaultClosed)
	want(t, "no response", check(plain, Probe{Path: "/hang", Timeout: time.Millisecond}).Kind, FaultTimeout)
	want(t, "no TLS", check(plain, Probe{TLS: new(tls.Config)}).Kind, FaultHandshake)
	want(t, "an unknown CA", check(secure, Probe{TLS: new(tls.Config)}).Kind, FaultCertificate)
	_, err := DialEndpoint(t.Context(), new(net.Dialer).DialContext, "tcp", "unix:"+filepath.Join(t.TempDir(), "s"))
	want(t, "a missing socket", FaultOf(err).Kind, FaultSocketMissing)
}

func TestStateHasTheLatestFaults(t *testing.T) {
	cfg := staticConfig(1)
	cfg.Health = Health{Type: HealthHTTP}
	p := newTestPool(t, cfg)
	sendRequest(t, p, Hint{}, Outcome{Kind: NoResponse, Fault: Fault{Kind: FaultTimeout}})
	want(t, "of a request", state(t, p, "a:1").LastFault.Kind, FaultTimeout)
	p.recordProbe(p.endpoints[0], StatusError(404), &p.cfg.Health, true)
	want(t, "of a health check", state(t, p, "a:1").ProbeFault, Fault{Kind: FaultStatus, Status: 404})
	p.recordProbe(p.endpoints[0], nil, &p.cfg.Health, false)
	want(t, "after a check has passed", state(t, p, "a:1").ProbeFault, Fault{})
}
