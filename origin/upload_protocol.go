package origin

// upload_protocol.go sends large uploads over HTTP/1.1 if the endpoint offers both versions. Over HTTP/2
// the endpoint's window limits them, often to 64 KiB per round trip.

import (
	"context"
	"net/http"
	"strings"
	"time"

	"edgecdn/request/relay"
)

const (
	// largeUploadBytesMin is the body size from which a new connection costs fewer round trips than a
	// 64 KiB window.
	largeUploadBytesMin = 256 << 10
	// reprobeInterval is how long we remember that a handshake lacked the version that a request prefers.
	reprobeInterval = time.Minute
)

// isLargeUpload reports whether a request is better sent over HTTP/1.1.
func isLargeUpload(m *message) bool {
	return !m.isGRPC && (m.ContentLength >= largeUploadBytesMin || len(m.TransferEncoding) > 0 || m.ContentLength < 0 && isPlainUpload(m))
}

// isPlainUpload reports whether an HTTP/2 or HTTP/3 body of unknown length is a plain upload. Any other
// may be half of a bidirectional stream, which many servers support only over HTTP/2.
func isPlainUpload(m *message) bool {
	kind, _, _ := strings.Cut(firstValue(m.Fields, "content-type"), ";")
	if m.hasHeader("sec-fetch-dest") {
		// Browsers finish a request before they read its response. But servers of message streams,
		// such as Connect, refuse HTTP/1.1 for a bidirectional method even then.
		return !relay.IsStreamType(kind)
	}
	switch strings.ToLower(strings.TrimSpace(kind)) {
	case "multipart/form-data", "application/zip", "application/gzip", "application/x-tar",
		"application/x-git-receive-pack-request", "application/offset+octet-stream": // the last type is for tus resumable uploads
		return true
	}
	return false
}

// offersH1 reports whether an HTTP/2 endpoint also selects HTTP/1.1 in a TLS handshake. One request
// finds out, and the others wait for it.
func (e *endpoint) offersH1(caller context.Context, serverName string) bool {
	if e.supportsBothProtocols.Load() {
		return true
	}
	ctx, stop := context.WithTimeout(caller, e.dialer.upstream.cfg.DialTimeout)
	defer stop()
	select {
	case e.probeLock <- struct{}{}:
		defer func() { <-e.probeLock }()
	case <-ctx.Done():
		return false
	}
	if e.supportsBothProtocols.Load() || time.Since(e.h1RefusedAt) < reprobeInterval {
		return e.supportsBothProtocols.Load()
	}
	c, err := e.dialer.dialTLS(ctx, clientConn{}, serverName, protocolH1)
	if err == nil && c.ConnectionState().NegotiatedProtocol == protocolH1 {
		e.h1.pool.add(newH1Conn(c, serverName, e.dialer.upstream.stats))
		e.supportsBothProtocols.Store(true)
		return true
	}
	if err == nil {
		_ = c.Close() // never used
	}
	if caller.Err() == nil && (err == nil || connectKind(err) != KindCertificate) { // a certificate says nothing about protocols
		e.h1RefusedAt = time.Now()
	}
	return false
}

func (e *endpoint) uploadH1(m message) (*http.Response, []Field, error) {
	resp, fields, err := e.h1.useConnection(m)
	if isEndpointFault(err) {
		e.supportsBothProtocols.Store(false) // another server may have taken the address
	}
	return resp, fields, err
}
