package admin

// handover.go hands the admin listener over to the new process during a restart.

import (
	"errors"
	"time"
)

// ErrRestarted means that the old process of a restart could not have the new one perform a purge.
var ErrRestarted = errors.New("the node has restarted, so send the purge again on a new connection")

const (
	socketOwner = "admin"
	// handoverGrace is the time that requests get to finish. It is short because health checks wait
	// meanwhile, and event streams never end.
	handoverGrace        = 500 * time.Millisecond
	handoverPollInterval = 5 * time.Millisecond
)

// TakeOver reads the revocations that another process has added since New, and retires the generated token if
// it no longer works. Call it before Run, once this process has the data directory to itself.
func (s *Server) TakeOver() {
	if latest, err := openRevocationList(s.sources.DataDir); err == nil {
		s.revocations = latest
	} else {
		s.log.Error("admin: a token that was revoked during the restart may still work", "err", err)
	}
	s.renameUnusedToken()
}

// HandOver leaves new connections to another process that has the same socket, and gives
// requests in flight a moment to finish before Run cancels them.
func (s *Server) HandOver() {
	if s.connLimiter == nil {
		return
	}
	_ = s.connLimiter.Close() // it stays open in the other process
	s.http.SetKeepAlivesEnabled(false)
	for end := time.Now().Add(handoverGrace); time.Now().Before(end); {
		<-time.After(handoverPollInterval)
		if s.connLimiter.hasNoConns() {
			return
		}
	}
	s.connLimiter.closeUnused()
}

// closeUnused closes the connections without an authenticated request. Shutdown would wait
// five seconds for one that has sent nothing, such as a browser's spare connection.
func (l *limitListener) closeUnused() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		if c.activeRequests == 0 {
			_ = c.Conn.Close() // the server removes it from l.open
		}
	}
}

func (l *limitListener) hasNoConns() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.conns) == 0 && !l.accepting.Load()
}
