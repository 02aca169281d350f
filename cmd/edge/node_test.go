package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"edgecdn/admin"
	"edgecdn/config"
	"edgecdn/node"
)

// running is a node in this process, as the commands find it.
type runningNode struct {
	nodeFlags
	http, https, dns string // its listeners
}

// startNode runs a node over an origin and returns it when it serves.
func startNode(t *testing.T, origin http.HandlerFunc) runningNode {
	t.Helper()
	backend := httptest.NewServer(origin)
	t.Cleanup(backend.Close)
	cfg, err := config.TryOut(backend.URL, "", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	cfg.Server.AccessLog.Format = "off"
	cfg.Log.Level = "error"
	return runNode(t, node.Config{Config: cfg, Version: "test"})
}

// runNode runs a node and returns it when it serves.
func runNode(t *testing.T, cfg node.Config) runningNode {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- node.Run(ctx, cfg) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	n := runningNode{nodeFlags: nodeFlags{Data: cfg.Config.Data}}
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	var st admin.Status
	deadline, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	for n.call(http.MethodGet, "/v1/status", &st) != nil || st.Phase != "serving" {
		select {
		case <-tick.C:
		case <-deadline.Done():
			t.Fatal("the node does not serve within a minute")
		case err := <-done:
			done <- nil
			t.Fatalf("the node ended: %v", err)
		}
	}
	for _, l := range st.Listeners {
		switch l.Protocol {
		case "http":
			n.http = l.Address
		case "https":
			n.https = l.Address
		case "dns":
			n.dns = l.Address
		}
	}
	return n
}
