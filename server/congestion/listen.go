package congestion

// listen.go chooses each connection's controller, and reports when BBR cannot be attached.

import (
	"context"
	"crypto/tls"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/quic-go/quic-go"
)

// acceptQueueSize replaces quic-go's 32. quic-go refuses a finished handshake if that many connections
// wait for Accept, and more accepting goroutines do not help if they are starved of CPU. This size
// holds several seconds of one core's handshakes, so the caller's own limits, which count their
// refusals, apply first.
const acceptQueueSize = 1 << 15

// Stats counts QUIC connections by their controller. Every field may be read at any time.
type Stats struct {
	// BBR and Reno count the connections that use the configured controller.
	BBR, Reno atomic.Uint64
	// Fallback counts the connections that use Reno because BBR could not be attached.
	Fallback atomic.Uint64
}

// Selector chooses the controller for the connections of one listener.
type Selector struct {
	UseBBR func() bool // called for each new connection
	Stats  *Stats
	Log    *slog.Logger

	warnOnce sync.Once
}

// ListenEarly is like t.ListenEarly, with a longer queue for Accept. t.ConnContext must be set. If quic-go's
// internals are not as expected, the listener works, but keeps Reno or the short queue.
func (s *Selector) ListenEarly(t *quic.Transport, tlsConfig *tls.Config, config *quic.Config) (*quic.EarlyListener, error) {
	return s.listen(t, tlsConfig, config, hook{quicGoFields, adapt, func(c *quic.Conn) controller { return newBBR(c) }})
}

func (s *Selector) listen(t *quic.Transport, tlsConfig *tls.Config, config *quic.Config, h hook) (*quic.EarlyListener, error) {
	// The listener's goroutine calls ConnContext before it reads the constructor and the queue that are
	// replaced below. Blocking in ConnContext therefore prevents a race, even if a client is already
	// sending.
	var interceptErr error
	intercepted, admit := make(chan struct{}), t.ConnContext
	defer close(intercepted)
	t.ConnContext = func(ctx context.Context, client *quic.ClientInfo) (context.Context, error) {
		<-intercepted
		ctx, err := admit(ctx, client)
		if err == nil && interceptErr != nil {
			s.choose(func() error { return interceptErr })
		}
		return ctx, err
	}
	listener, err := t.ListenEarly(tlsConfig, config)
	if err != nil {
		return nil, err
	}
	if err := h.resizeAcceptQueue(listener, acceptQueueSize); err != nil {
		s.Log.Warn("HTTP/3 may refuse part of a burst of connections: this build has an unsupported version of quic-go", "error", err)
	}
	if err := h.checkProbeRTT(); err != nil {
		s.Log.Warn("HTTP/3 sends small packets for longer: this build has an unsupported version of quic-go",
			"error", err)
	}
	interceptErr = h.intercept(listener, s.choose)
	return listener, nil
}

// choose is called for each new connection, with a function that attaches BBR to it.
func (s *Selector) choose(attach func() error) {
	if !s.UseBBR() {
		s.Stats.Reno.Add(1)
		return
	}
	if err := attach(); err != nil {
		s.Stats.Fallback.Add(1)
		s.warnOnce.Do(func() {
			s.Log.Warn("HTTP/3 uses Reno instead of BBR: this build has an unsupported version of quic-go", "error", err)
		})
		return
	}
	s.Stats.BBR.Add(1)
}
