package admin

// With a certificate, the listener accepts TLS and plain HTTP on one port. Plain HTTP is
// limited to health checks and to clients on this machine, so local commands need no CA
// and keep working when the certificate expires.

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/internal/filechange"
	"edgecdn/internal/inplace"
	"edgecdn/internal/pemfile"
)

// TLS names the certificate of the admin listener.
type TLS struct {
	// PEM file with the certificate and its chain. A renewed certificate is loaded automatically.
	Cert string `yaml:"cert"`
	// PEM file with the private key.
	Key string `yaml:"key"`
}

const (
	certificateCheckInterval = time.Second
	tlsHandshakeRecordType   = 22 // the first byte of a TLS connection
)

func (c TLS) validate(report func(path, problem string)) {
	if (c.Cert == "") != (c.Key == "") {
		report("tls", "requires both cert and key: set each to a PEM file")
	}
}

// keyPair holds a certificate and reloads it when its files change.
type keyPair struct {
	files TLS
	log   *slog.Logger

	mu             sync.Mutex
	changeDetector *filechange.Detector
	currentCert    *tls.Certificate
	lastCheck      time.Time
	loadErr        error // from the latest reload
}

// load loads the certificate. It returns nil if none is configured.
func (c TLS) load(log *slog.Logger) (*keyPair, error) {
	if c.Cert == "" || c.Key == "" {
		return nil, nil
	}
	detector := filechange.New(c.Cert, c.Key)
	pair, err := pemfile.Load(c.Cert, c.Key)
	if err != nil {
		return nil, fmt.Errorf("admin.tls: %w", err)
	}
	return &keyPair{files: c, log: log, changeDetector: detector, currentCert: &pair, lastCheck: time.Now()}, nil
}

// get returns the last usable certificate, and an error if the files have become unusable.
func (k *keyPair) get() (*tls.Certificate, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Since(k.lastCheck) < certificateCheckInterval {
		return k.currentCert, k.loadErr
	}
	if k.lastCheck = time.Now(); !k.changeDetector.Changed() && k.loadErr == nil {
		return k.currentCert, nil
	}
	switch pair, err := pemfile.Load(k.files.Cert, k.files.Key); {
	case err == nil:
		k.currentCert, k.loadErr = &pair, nil
	case !errors.Is(err, inplace.ErrWriting):
		if k.loadErr == nil {
			k.log.Error("cannot reload admin.tls: the previous certificate stays active", "err", err)
		}
		k.loadErr = err
	}
	return k.currentCert, k.loadErr
}

// Certificate returns the listener's certificate, nil without TLS. The error is set if the
// files have since become unusable.
func (s *Server) Certificate() (*x509.Certificate, error) {
	k := s.activeConfig.Load().keyPair
	if k == nil {
		return nil, nil
	}
	pair, err := k.get()
	return pair.Leaf, err
}

// tlsListener adds optional TLS to connections while a certificate is configured.
type tlsListener struct {
	net.Listener
	config *atomic.Pointer[activeConfig]
}

func (l tlsListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if k := l.config.Load().keyPair; err == nil && k != nil {
		return &optionalTLSConn{Conn: conn, keyPair: k}, nil
	}
	return conn, err
}

// optionalTLSConn chooses its protocol in the first Read, so that the header timeout
// also limits the handshake.
type optionalTLSConn struct {
	net.Conn
	keyPair *keyPair
	reader  io.Reader // nil before the first byte
	tlsConn atomic.Pointer[tls.Conn]
}

func (c *optionalTLSConn) Read(p []byte) (int, error) {
	if c.reader == nil {
		first := make([]byte, 1)
		if _, err := io.ReadFull(c.Conn, first); err != nil {
			return 0, err
		}
		c.reader = io.MultiReader(bytes.NewReader(first), c.Conn)
		if first[0] == tlsHandshakeRecordType {
			pair, _ := c.keyPair.get() // get logs the error
			c.tlsConn.Store(tls.Server(replayConn{c.Conn, c.reader}, &tls.Config{
				Certificates: []tls.Certificate{*pair}, NextProtos: []string{"http/1.1"}, SessionTicketsDisabled: true,
			}))
			c.reader = c.tlsConn.Load()
		}
	}
	return c.reader.Read(p)
}

func (c *optionalTLSConn) activeConn() net.Conn {
	if secure := c.tlsConn.Load(); secure != nil {
		return secure
	}
	return c.Conn
}

func (c *optionalTLSConn) Write(p []byte) (int, error) { return c.activeConn().Write(p) }

func (c *optionalTLSConn) Close() error { return c.activeConn().Close() }

// replayConn reads from a reader that starts with the byte already consumed.
type replayConn struct {
	net.Conn
	reader io.Reader
}

func (c replayConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

type tlsConnKey struct{}

func isEncrypted(r *http.Request) bool {
	c, ok := r.Context().Value(tlsConnKey{}).(*optionalTLSConn)
	return ok && c.tlsConn.Load() != nil
}

func fromThisMachine(r *http.Request) bool {
	client := clientAddr(r).Unmap()
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return client.IsLoopback() || ok && local.AddrPort().Addr().Unmap() == client
}

// requireTLS rejects plain HTTP from other machines if a certificate is configured.
func (s *Server) requireTLS(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		health := !isMutating(r.Method) && (r.URL.Path == "/healthz" || r.URL.Path == "/readyz")
		if s.activeConfig.Load().keyPair != nil && !health && !isEncrypted(r) && !fromThisMachine(r) {
			s.stats.Requests.Add(1)
			writeProblem(w, http.StatusBadRequest, "this admin listener requires TLS: use an https:// address")
			return
		}
		next.ServeHTTP(w, r)
	})
}

// certificateCoversName reports whether r came over TLS for a name in the certificate.
func (s *Server) certificateCoversName(r *http.Request, name string) bool {
	if !isEncrypted(r) {
		return false
	}
	leaf, _ := s.Certificate() // on error, the previous certificate is still in use
	return leaf != nil && leaf.VerifyHostname(name) == nil
}
