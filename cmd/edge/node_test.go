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

// runningNode is an in-process node, with the flags that commands need to reach it.
type runningNode struct {
	nodeFlags
	http, https, dns string // listen addresses
}

// startNode starts a node in front of origin and waits until it is serving.
func startNode(t *testing.T, origin http.HandlerFunc) runningNode {
	t.Helper()
	backend := httptest.NewServer(origin)
	t.Cleanup(backend.Close)
	cfg, err := config.FromFlags(backend.URL, "", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	cfg.Server.AccessLog.Format = "off"
	cfg.Log.Level = "error"
	return runNode(t, node.Config{Config: cfg, Version: "test"})
}

// runNode starts a node with cfg and waits until it is serving.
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
	n := runningNode{Data: cfg.Config.Data}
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
