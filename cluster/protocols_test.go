package cluster

// These tests run in a synctest bubble.

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"
)

// serveCallerName writes the caller's node name to each accepted connection, and leaves it open.
func serveCallerName(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		io.WriteString(conn, conn.(*Conn).Node)
	}
}

func TestDialByProtocol(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		e := newMemNetwork()
		a := startNode(t, e, config(t, 1), Hooks{}, nil)
		b := startNode(t, e, config(t, 2), Hooks{}, func(c *Cluster) { go serveCallerName(c.Listen("greet/1")) })
		defer stopAll(a, b)
		waitFor(t, 20*time.Second, "linked", func() bool { return allConnected(a, b) })

		if _, err := a.Dial(t.Context(), "z", "greet/1"); !errors.Is(err, ErrNotLive) {
			t.Errorf("to an unknown node: %v", err)
		}
		if _, err := b.Dial(t.Context(), "a", "greet/1"); !errors.Is(err, ErrUnsupported) {
			t.Error("connected to a node that does not listen for the protocol")
		}
		conn, err := a.Dial(t.Context(), "b", "greet/1")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // the deadlines of streams do not apply
		name := make([]byte, 1)
		if _, err := conn.Read(name); err != nil || string(name) != "a" {
			t.Fatalf("read %q, %v", name, err)
		}

		if err := b.Facts().Set(KindGone, "a", nil, time.Time{}); err != nil {
			t.Fatal(err)
		}
		conn.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := conn.Read(name); err != io.EOF {
			t.Errorf("the open connection of a node that was declared gone: %v", err)
		}
		if conn, err = a.Dial(t.Context(), "b", "greet/1"); err == nil {
			_, err = conn.Read(name)
		}
		if err == nil {
			t.Error("a node that was declared gone was answered")
		}
	})
}

// An aborted call would be retried, and its request could reach the origin twice.
func TestCallsSurviveAHandOverOnEitherSide(t *testing.T) {
	for _, restarts := range []string{"caller", "server"} {
		runInSynctest(t, func(t *testing.T) {
			e, proceed := newMemNetwork(), make(chan struct{})
			p := Protocol{Name: "slow/1"}
			var server *Server
			a := startNode(t, e, config(t, 1), Hooks{}, nil)
			b := startNode(t, e, config(t, 2), Hooks{}, func(c *Cluster) { server = NewServer(c, p, slog.New(slog.DiscardHandler)) })
			defer stopAll(a, b)
			go server.Serve(t.Context(), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				<-proceed
				io.WriteString(w, `"done"`)
			}))
			waitFor(t, 20*time.Second, "linked", func() bool { return allConnected(a, b) })

			go func() {
				defer close(proceed)
				time.Sleep(time.Second)
				old := map[string]*testNode{"caller": a, "server": b}[restarts]
				old.HandOver()
				old.stop()
			}()
			client, got := NewClient(a, p), ""
			defer client.Close()
			if err := client.Call(t.Context(), "b", Request{}, &got); err != nil || got != "done" {
				t.Errorf("the %s restarts: %q, %v", restarts, got, err)
			}
			<-proceed
		})
	}
}
