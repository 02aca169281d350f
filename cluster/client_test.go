package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cluster"
	"edgecdn/cluster/clustertest"
)

var testProtocol = cluster.Protocol{Name: "test/1", RequestBytesMax: 100, ResponseBytesMax: 50}

// serve starts a node. stop returns when Serve has returned.
func serve(t *testing.T, node cluster.Network, handler http.HandlerFunc) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	server := cluster.NewServer(node, testProtocol, slog.New(slog.DiscardHandler))
	var running sync.WaitGroup
	running.Go(func() { server.Serve(ctx, handler) })
	t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

func echo(w http.ResponseWriter, r *http.Request) {
	var text string
	if err := cluster.ReadJSON(r, &text); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	json.NewEncoder(w).Encode(text + " from " + cluster.Caller(r))
}

func TestCallAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network clustertest.Network
		serve(t, network.Node("not a host/name"), echo)
		serve(t, network.Node("cut off"), echo)
		serve(t, network.Node("silent"), func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		serve(t, network.Node("stalls"), func(w http.ResponseWriter, r *http.Request) {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		})
		network.Partition(func(_, to string) bool { return to == "cut off" })
		client, start := cluster.NewClient(network.Node("a"), testProtocol), time.Now()
		got := cluster.CallAll[string](t.Context(), client, []string{"not a host/name", "silent", "stalls", "old", "cut off"}, cluster.Request{Body: "hello"})
		if got[0].Value != "hello from a" || !errors.Is(got[1].Err, cluster.ErrTimeout) || !errors.Is(got[2].Err, cluster.ErrTimeout) ||
			!errors.Is(got[3].Err, cluster.ErrUnsupported) || got[4].Err == nil || got[4].Node != "cut off" {
			t.Errorf("got %v", got)
		}
		if took := time.Since(start); took != 30*time.Second {
			t.Errorf("took %v, want one timeout", took)
		}
	})
}

func TestCallSizeLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network clustertest.Network
		serve(t, network.Node("b"), echo)
		client := cluster.NewClient(network.Node("a"), testProtocol)
		for size, want := range map[int]string{60: "larger than 50 bytes", 200: "too large"} {
			if err := client.Call(t.Context(), "b", cluster.Request{Body: strings.Repeat("x", size)}, nil); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%d bytes: %v, want %q", size, err, want)
			}
		}
	})
}

// A shared fetch carries each of the visitor's headers, and header_fields allows up to 10,000.
func TestCallWithManyHeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network clustertest.Network
		serve(t, network.Node("b"), func(w http.ResponseWriter, r *http.Request) {
			json.NewEncoder(w).Encode(len(r.Header["Edge-Field"]))
		})
		const want = 10_000
		header := http.Header{"Edge-Field": slices.Repeat([]string{"x-name:value"}, want)}
		client := cluster.NewClient(network.Node("a"), testProtocol)
		var got int
		err := client.Call(t.Context(), "b", cluster.Request{Header: header}, &got)
		if err != nil || got != want {
			t.Errorf("got %d headers and error %v, want %d headers", got, err, want)
		}
	})
}

// Timeouts limit stalls, not the length of a response, and Serve waits for its handlers.
func TestCallRunsUntilServerStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network clustertest.Network
		returned := false
		stop := serve(t, network.Node("b"), func(w http.ResponseWriter, r *http.Request) {
			for r.Context().Err() == nil {
				io.WriteString(w, ".")
				w.(http.Flusher).Flush()
				time.Sleep(20 * time.Second)
			}
			returned = true
		})
		resp, err := cluster.NewClient(network.Node("a"), testProtocol).Do(t.Context(), "b", cluster.Request{})
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if _, err := io.CopyN(io.Discard, resp.Body, 200); err != nil {
			t.Error(err)
		}
		if stop(); !returned {
			t.Error("Serve returned before its handler")
		}
	})
}
