package cache

import (
	"context"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
)

// The last byte waits for the commit, so the client's next request is a hit.
func TestLastByteWaitsForCommit(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		body, in := io.Pipe()
		b.origin.handlers[""] = originResponse(200, body, 8, "Cache-Control", "max-age=60")
		w := &recorder{header: http.Header{}}
		served := make(chan struct{})
		go func() {
			defer close(served)
			b.serve(context.Background(), w, b.request("GET", "/a"))
		}()
		_, _ = in.Write([]byte("allthere"))
		synctest.Wait()
		if got := w.body.String(); got != "allther" {
			t.Errorf("before the end of the fetch the client has %q", got)
		}
		_ = in.Close()
		<-served
		if got := w.body.String(); got != "allthere" {
			t.Errorf("the client has %q", got)
		}
		if again := b.do(context.Background(), b.request("GET", "/a")); again.sentHeader.Get("Cache-Status") != "edge; hit; ttl=60" {
			t.Errorf("the next one: %s", again.sentHeader.Get("Cache-Status"))
		}
	})
}

func TestEmptyResponseWaitsForCommit(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		body, in := io.Pipe()
		b.origin.handlers[""] = originResponse(200, body, 0, "Cache-Control", "max-age=60")
		served := make(chan *recorder, 1)
		go func() { served <- b.do(context.Background(), b.request("GET", "/a")) }()
		if synctest.Wait(); len(served) > 0 {
			t.Error("the response is complete before it is stored")
		}
		_ = in.Close()
		<-served
		if again := b.do(context.Background(), b.request("GET", "/a")); again.sentHeader.Get("Cache-Status") != "edge; hit; ttl=60" {
			t.Errorf("the next one: %s", again.sentHeader.Get("Cache-Status"))
		}
	})
}
