package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"edgecdn/internal/unit"
)

func TestCommandsReadTheListsOfALargeNode(t *testing.T) {
	long := strings.Repeat("x", 5<<20)
	large := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `"%s"`, long)
	}))
	defer large.Close()
	var got string
	err := (&nodeFlags{Admin: large.URL, Token: "x"}).call(http.MethodGet, "/v1/origins", &got)
	if err != nil || got != long {
		t.Errorf("got %d bytes and %v, want %d", len(got), err, len(long))
	}
	if _, err := readAtMost(strings.NewReader(long), 5*unit.MiB); err != nil {
		t.Errorf("a response at the limit: got %v, want no error", err)
	}
	_, err = readAtMost(strings.NewReader(long), unit.MiB)
	if err == nil || !strings.Contains(err.Error(), "larger than 1MiB") {
		t.Errorf("a response above the limit: got %v, want an error that names the limit", err)
	}
}

func TestSlowNodeIsNotCalledUnreachable(t *testing.T) {
	slow := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer slow.Close()
	q := nodeRequest{method: http.MethodGet, path: "/v1/status", timeout: 10 * time.Millisecond}
	_, err := (&nodeFlags{Admin: slow.URL, Token: "x"}).send(q)
	const want = "has not answered within 10ms"
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}
