package main

import (
	"bytes"
	"net/http"
	"strings"
	"testing"
)

func TestDrainAndUndrain(t *testing.T) {
	n := startNode(t, func(http.ResponseWriter, *http.Request) {})
	flags := n.nodeFlags
	closes := func() bool {
		resp, err := http.Get("http://" + n.http + "/")
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		return resp.Close
	}
	defer http.DefaultClient.CloseIdleConnections()
	if closes() {
		t.Fatal("clients are sent away by a node that serves")
	}
	var out bytes.Buffer
	if err := (&drainCmd{flags}).run(&out); err != nil || !strings.Contains(out.String(), "draining") {
		t.Fatalf("%v, %q", err, out.String())
	}
	status := &statusCmd{nodeFlags: flags}
	out.Reset()
	if err := status.run(&out); err == nil || !strings.Contains(err.Error(), "edge undrain") || !strings.Contains(out.String(), "draining") {
		t.Errorf("status: %v, %s", err, out.String())
	}
	for closing := false; !closing; {
		closing = closes()
	}
	if err := (&undrainCmd{flags}).run(&out); err != nil {
		t.Fatal(err)
	}
	if err := status.run(&out); err != nil {
		t.Errorf("status: %v", err)
	}
	for closing := true; closing; {
		closing = closes()
	}
}
