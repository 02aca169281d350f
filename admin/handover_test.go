package admin

import (
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// lateListener has accepted a connection, but returns it only after a delay, as on a busy machine.
type lateListener struct {
	net.Listener
	delay time.Duration
}

func (l lateListener) Accept() (net.Conn, error) {
	<-time.After(l.delay)
	conn, _ := net.Pipe()
	return conn, nil
}

func (lateListener) Close() error { return nil }

func TestHandOverWaitsForAConnectionThatIsBeingAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = handoverGrace / 10
		s := &Server{http: new(http.Server), connLimiter: &limitListener{Listener: lateListener{delay: delay}}}
		go func() {
			conn, _ := s.connLimiter.Accept()
			conn.Close()
		}()
		began := time.Now()
		s.HandOver()
		if took := time.Since(began); took < delay || took >= handoverGrace {
			t.Errorf("the handover took %v, want it to end with the connection, after %v", took, delay)
		}
		<-time.After(delay)
	})
}
