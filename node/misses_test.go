package node

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"edgecdn/config"
)

// Exchanges and fetch buffers are reused. No part of one response may leak into another, whether the
// client starts the fetch, joins it or gets a hit.
func TestConcurrentMissesKeepTheirOwnHeaders(t *testing.T) {
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := r.URL.Query().Get("id")
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Etag", `"`+id+`"`)
		w.Header().Set("X-Echo", r.Header.Get("X-Id"))
		if len(id)%2 == 0 {
			w.Header().Set("Vary", "X-Id")
		}
		_, _ = io.WriteString(w, strings.Repeat(id, 20))
	}))
	t.Cleanup(backend.Close)
	cfg, err := config.FromFlags(backend.URL, "", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	cfg.Server.AccessLog.Format = "off"
	addresses, _ := startServing(t, cfg, "").server.Addresses()
	var clients sync.WaitGroup
	for client := range 8 {
		clients.Go(func() {
			transport := &http.Transport{DisableCompression: true}
			defer transport.CloseIdleConnections()
			for i := range 80 {
				id := fmt.Sprint(client/2, "-", strings.Repeat("x", i%40*7)) // two clients request each URL twice
				req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addresses[0]+"/a%20b?id="+id, nil)
				req.Header.Set("X-Id", id)
				resp, err := transport.RoundTrip(req)
				if err != nil {
					t.Error(err)
					return
				}
				body, err := io.ReadAll(resp.Body)
				resp.Body.Close()
				if err != nil || string(body) != strings.Repeat(id, 20) || resp.Header.Get("Etag") != `"`+id+`"` || resp.Header.Get("X-Echo") != id {
					t.Errorf("%s: %v, %q, %v", id, resp.Header, body, err)
					return
				}
			}
		})
	}
	clients.Wait()
}
