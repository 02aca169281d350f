package h1

import (
	"errors"
	"io"
	"net/http"
	"syscall"
	"testing"

	"edgecdn/internal/machine"
	"edgecdn/server/gate"
)

// A sendfile that waits for a disk holds the socket, as this test does.
func TestAbortForAShareDoesNotWaitForTheSocket(t *testing.T) {
	e := start(t, setup{handler: func(http.ResponseWriter, *http.Request) {}})
	client := e.dial()
	client.get("/")
	var c *conn
	e.gate.Connections.Each(func(open gate.Conn) { c = open.(*conn) })
	_ = c.socket.Control(func(uintptr) {
		shareAborter{c}.Abort()
		if _, err := io.ReadAll(client); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the client got %v, want a reset", err)
		}
	})
}

func TestUnreadResponsesAreResetWhenMemoryIsExhausted(t *testing.T) {
	const downloadsMax = 300
	begun, failed := make(chan struct{}), make(chan struct{}, downloadsMax)
	e := start(t, setup{handler: func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/endless" {
			return
		}
		data := make([]byte, 64<<10)
		_, err := w.Write(data)
		begun <- struct{}{}
		for err == nil {
			_, err = w.Write(data)
		}
		failed <- struct{}{}
	}})
	idle := e.dial()
	idle.get("/")
	exhausted := machine.Headroom{Bytes: -100 << 20, IncludesSockets: true, Sockets: 100 << 20}
	for downloads := 0; e.gate.Stats().WindowsEnded.Load() == 0; downloads++ {
		if downloads == downloadsMax {
			t.Fatalf("none of %d unread responses was ended", downloads)
		}
		e.dial().send("GET /endless HTTP/1.1\r\nHost: a.test\r\n\r\n")
		<-begun
		e.gate.CountSockets(exhausted)
	}
	<-failed
	idle.get("/") // an idle connection of the same client and origin stays open
}
