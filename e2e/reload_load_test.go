package e2e

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/coder/websocket"

	"edgecdn/internal/testlevel"
)

const versionedConfig = `server: {http: ["{http}"], https: ["{https}"], access_log: {format: "off"}, limits: {connections: 4VERSION}, h2c: true}
admin: {listen: "{admin}"}
data: "{data}"
origins: {siteVERSION: {url: "ORIGIN"}}
hosts: [{names: ["*"], origin: siteVERSION, response: {set: {X-Version: "VERSION"}}}]
`

// During 20 reloads under load, or 100 with EDGE_FULL, no request fails, and downloads and a WebSocket
// continue. Each reload renames the origin.
func TestReloadsUnderLoad(t *testing.T) {
	full(t)
	o := startOrigin(t)
	text := strings.Replace(versionedConfig, "ORIGIN", o.url, 1)
	n, file := startConfigured(t, strings.ReplaceAll(text, "VERSION", "000"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	conn, _, err := websocket.Dial(ctx, "ws://"+n.http+"/_origin/ws", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	reloads, pause := 20, "100ms"
	if testlevel.Full() {
		reloads, pause = 100, "400ms"
	}
	const size = 2_000_000
	var downloads, load sync.WaitGroup
	for _, protocol := range everyProtocol {
		c := newClient(t, n, protocol)
		resp, err := c.Do(c.request(t, "GET", scriptedResponseTarget("size", fmt.Sprint(size), "chunks", "25", "chunk_delay", pause, "for", protocol), nil))
		if err != nil {
			t.Fatal(err)
		}
		downloads.Go(func() {
			defer resp.Body.Close()
			hash := sha256.New()
			if _, err := io.Copy(hash, resp.Body); err != nil || hex.EncodeToString(hash.Sum(nil)) != patternSum(size) {
				t.Errorf("%s: download: %v", protocol, err)
			}
		})
	}
	var served atomic.Int64
	v := &attackTarget{node: n, smallTarget: "/video/1kB.bin", bigTarget: "/video/1MB.bin"}
	for _, protocol := range everyProtocol {
		c := newClient(t, n, protocol)
		load.Go(func() { v.runGoodClient(ctx, t, c, &served) })
	}
	fetcher := newClient(t, n, "h1")
	load.Go(func() { requestUncached(ctx, t, fetcher) })
	watcher := newClient(t, n, "h1")
	for version := 1; version <= reloads; version++ {
		writeFile(t, file+".new", n.expandPlaceholders(strings.ReplaceAll(text, "VERSION", fmt.Sprintf("%03d", version))))
		if err := os.Rename(file+".new", file); err != nil {
			t.Fatal(err)
		}
		n.signal(t, syscall.SIGHUP)
		eventually(t, fmt.Sprintf("version %d is in force", version), func() bool {
			return watcher.get(t, v.smallTarget).Header.Get("X-Version") == fmt.Sprintf("%03d", version)
		})
		message := "version " + strconv.Itoa(version)
		if err := conn.Write(ctx, websocket.MessageText, []byte(message)); err != nil {
			t.Fatalf("WebSocket: %v", err)
		}
		if _, got, err := conn.Read(ctx); err != nil || string(got) != message {
			t.Fatalf("WebSocket: %q, %v", got, err)
		}
	}
	downloads.Wait()
	cancel()
	load.Wait()
	t.Logf("%d requests answered", served.Load())
	if got := metric(t, n, "edge_config_reload_failures_total"); got != 0 || served.Load() < 20 {
		t.Errorf("%v reloads failed, %d requests answered", got, served.Load())
	}
}

// requestUncached sends requests that need the origin until ctx ends, or one fails.
func requestUncached(ctx context.Context, t *testing.T, c *client) {
	for ctx.Err() == nil {
		resp, err := c.Do(c.request(t, "POST", "/_origin/echo", nil))
		if err != nil {
			t.Errorf("an uncached request: %v", err)
			return
		}
		_, err = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != 200 {
			t.Errorf("an uncached request: %s, %v; want 200", resp.Status, err)
			return
		}
	}
}
