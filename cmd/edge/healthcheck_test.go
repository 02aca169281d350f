package main

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestHealthcheck(t *testing.T) {
	n := startNode(t, func(http.ResponseWriter, *http.Request) {})
	check := func(ready bool) error {
		return (&healthcheckCmd{Data: n.Data, Ready: ready, Timeout: 10 * time.Second}).run()
	}
	for _, ready := range []bool{false, true} {
		if err := check(ready); err != nil {
			t.Errorf("a node that serves, ready %v: %v", ready, err)
		}
	}
	if err := (&drainCmd{n.nodeFlags}).run(io.Discard); err != nil {
		t.Fatal(err)
	}
	if err := check(false); err != nil {
		t.Errorf("a node that drains is well: %v", err)
	}
	if err := check(true); err == nil || !strings.Contains(err.Error(), "503") || !strings.Contains(err.Error(), "edge undrain") {
		t.Errorf("a node that drains wants no traffic: %v", err)
	}
	if err := (&healthcheckCmd{Data: t.TempDir(), Timeout: time.Second}).run(); err == nil || !strings.Contains(err.Error(), "no running node") {
		t.Errorf("no node: %v", err)
	}
	if err := (&healthcheckCmd{Admin: "127.0.0.1:1", Timeout: time.Second}).run(); err == nil || !strings.Contains(err.Error(), "cannot reach a node") {
		t.Errorf("nobody listens: %v", err)
	}
}
