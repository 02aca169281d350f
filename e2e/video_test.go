package e2e

// These tests cover live video (docs/guides/video.md), at a shield and through it.

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"edgecdn/admin"
)

// videoTier is a node whose host live.test has a packager and a standby.
type videoTier struct {
	*clusterNode
	packager *http.ServeMux
}

func videoRequest(ctx context.Context, n *node, method, link string, header ...string) *http.Request {
	u := must(url.Parse(link))
	req := must(http.NewRequestWithContext(ctx, method, "http://"+n.http+u.RequestURI(), nil))
	req.Host = u.Host
	setHeaders(req.Header, header, "")
	return req
}

func (v videoTier) open(ctx context.Context, path string, header ...string) (*http.Response, error) {
	return v.client.Do(videoRequest(ctx, v.node, "GET", "http://live.test/"+v.name+path, header...))
}

// read returns a body or an error's text, like a player that gives up after timeout.
func (v videoTier) read(timeout time.Duration, path string, header ...string) string {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	resp, err := v.open(ctx, path, header...)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	return string(body)
}

func (v videoTier) handle(path string, handler http.HandlerFunc) {
	v.packager.Handle("/"+v.name+path, handler)
}

func (v videoTier) collapsedCount(t *testing.T) int {
	return must(strconv.Atoi(regexp.MustCompile(`(?m)^edge_cache_collapsed_total (\d+)`).FindStringSubmatch(v.metrics(t))[1]))
}

func TestLiveVideo(t *testing.T) {
	full(t)
	t.Parallel()
	mux, healthy := http.NewServeMux(), new(atomic.Bool)
	healthy.Store(true)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if !healthy.Load() {
			<-r.Context().Done()
		}
		io.WriteString(w, "packager")
	})
	packager := httptest.NewServer(mux)
	t.Cleanup(packager.Close)
	standby := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "standby") }))
	t.Cleanup(standby.Close)
	var tiers []videoTier
	for _, n := range startSharing(t, "fra", "iad").nodes {
		n.editConfig(t, "origins: {", fmt.Sprintf(`origins: {live: {url: %q, shield: fra, stall_timeout: 5m, header_timeout: 5m,
  endpoints: [{address: %q}, {address: %q, priority: 1}], health: {type: http, path: /health, interval: 2s, timeout: 2s}}, `,
			packager.URL, packager.Listener.Addr(), standby.Listener.Addr()),
			"hosts: [", `hosts: [{names: [live.test], origin: live, cache: {freshness: [{types: [application/x-mpegurl], lifetime: 500ms, force: true}, {lifetime: 1h}]}}, `)
		writeFile(t, filepath.Join(n.dataDir, admin.TokenFile), n.tokens[0])
		v := videoTier{n, mux}
		eventually(t, "the host is configured", func() bool { return v.read(waitTimeout, fmt.Sprint("/", time.Now().UnixNano())) == "packager" })
		tiers = append(tiers, v)
	}
	for i, name := range []string{"at the shield", "through the shield"} {
		t.Run("blocking reloads "+name, tiers[i].testBlockingReloads)
		t.Run("growing segment "+name, func(t *testing.T) { tiers[i].testGrowingSegment(t, false) })
		t.Run("aborted segment "+name, func(t *testing.T) { tiers[i].testGrowingSegment(t, true) })
	}
	t.Run("frozen packager", func(t *testing.T) { testFrozenPackager(t, tiers, healthy) })
}

func (v videoTier) testBlockingReloads(t *testing.T) {
	const viewers, versions, attemptsMax, ttl = 200, 3, 10, 500 * time.Millisecond
	for version, shared := 0, 0; shared < versions; version++ {
		var fetches atomic.Int64
		path, playlist := fmt.Sprintf("/%d.m3u8", version), strings.Repeat(fmt.Sprintf("#EXTINF:1,\n%d.m4s\n", version), 200)
		published, publish := context.WithCancel(t.Context())
		v.handle(path, func(w http.ResponseWriter, _ *http.Request) {
			fetches.Add(1)
			<-published.Done()
			setHeaders(w.Header(), []string{"Content-Type", "application/x-mpegurl", "Cache-Control", "no-cache"}, "")
			io.WriteString(w, playlist)
		})
		before, bodies := v.collapsedCount(t), make(chan string, viewers)
		for range viewers {
			go func() { bodies <- v.read(waitTimeout, path+"?_HLS_msn=7") }()
		}
		eventually(t, "all viewers wait", func() bool { return v.collapsedCount(t) >= before+viewers-1 })
		eventually(t, "the packager holds the request", func() bool { return fetches.Load() > 0 })
		<-time.After(ttl)
		start := time.Now()
		publish()
		for range viewers {
			if got := <-bodies; got != playlist {
				t.Fatalf("got %.80q, want the playlist", got)
			}
		}
		// On a stalled machine the playlist can rightly expire on its way, so a slow round is repeated.
		if got := fetches.Load(); got == 1 {
			shared++
		} else if time.Since(start) < ttl || version >= attemptsMax {
			t.Fatalf("%d origin requests for version %d, want 1", got, version)
		}
	}
	eventually(t, "the dashboard counts the viewers as served from the cache", func() bool {
		var overview struct {
			Requests    float64
			SharedRatio float64 `json:"shared_ratio"`
		}
		req := must(http.NewRequest("GET", "http://"+v.admin+"/v1/live", nil))
		req.Header.Set("Authorization", "Bearer "+v.tokens[0])
		resp := must(v.client.Do(req))
		defer resp.Body.Close()
		events := bufio.NewReader(resp.Body)
		must(events.ReadString('{'))
		noError(t, json.Unmarshal([]byte("{"+must(events.ReadString('\n'))), &overview))
		return overview.Requests*overview.SharedRatio > versions*(viewers-2)
	})
}

func (v videoTier) testGrowingSegment(t *testing.T, abort bool) {
	path := fmt.Sprint("/aborts-", abort, ".m4s")
	ended, end := context.WithCancel(t.Context())
	defer end()
	var fetches atomic.Int64
	v.handle(path, func(w http.ResponseWriter, r *http.Request) {
		fetches.Add(1)
		if span, ok := strings.CutPrefix(r.Header.Get("Range"), "bytes="); ok {
			w.Header().Set("Content-Range", "bytes "+span+"/*")
			w.WriteHeader(http.StatusPartialContent)
		}
		sendPart(w, "01234")
		if <-ended.Done(); abort {
			panic(http.ErrAbortHandler)
		}
		io.WriteString(w, "56789")
	})
	for span, want := range map[string]string{"bytes=1-2": "12", "bytes=3-4": "34"} {
		if got := v.read(waitTimeout, path, "Range", span); got != want {
			t.Fatalf("%s: got %q, want %q", span, got, want)
		}
	}
	var bodies []io.Reader
	for span, want := range map[string]string{"": "01234", "bytes=2-9007199254740991": "234", "bytes=3-": "01234"} {
		resp, err := v.open(t.Context(), path, "Range", span)
		noError(t, err)
		defer resp.Body.Close()
		if got, err := io.ReadAll(io.LimitReader(resp.Body, int64(len(want)))); string(got) != want {
			t.Fatalf("%q: got %q, %v; want %q before the segment ends", span, got, err, want)
		}
		bodies = append(bodies, resp.Body)
	}
	end()
	for _, body := range bodies {
		if rest, err := io.ReadAll(body); (err != nil) != abort || (!abort && string(rest) != "56789") {
			t.Errorf("got %q, %v; want the rest, or an error after an abort", rest, err)
		}
	}
	if got := fetches.Load(); got != 2 {
		t.Errorf("%d origin requests, want 2: the first range, and the whole segment", got)
	}
}

// The origin's timeouts are minutes. The tests of package cache check the exact time of the recovery.
func testFrozenPackager(t *testing.T, tiers []videoTier, healthy *atomic.Bool) {
	var viewers sync.WaitGroup
	defer viewers.Wait()
	thawed, thaw := context.WithCancel(t.Context())
	defer thaw()
	var frozen atomic.Int64
	sentFirst := map[string]int{"/before-header": -1, "/before-body": 0, "/in-body": 2}
	each := func(do func(v videoTier, path string)) {
		for _, v := range tiers {
			for path := range sentFirst {
				do(v, path)
			}
		}
	}
	each(func(v videoTier, path string) {
		v.handle(path, func(w http.ResponseWriter, _ *http.Request) {
			if n := sentFirst[path]; n >= 0 {
				sendPart(w, "late"[:n])
			}
			frozen.Add(1)
			<-thawed.Done()
			io.WriteString(w, "late"[max(0, sentFirst[path]):])
		})
		viewers.Go(func() {
			got := v.read(4*waitTimeout, path)
			if sentFirst[path] < 0 && got != "standby" || got == "late" {
				t.Errorf("%s%s: the first viewer got %q, want the standby's response, or an error after the header", v.name, path, got)
			}
		})
	})
	eventually(t, "the fetches are frozen", func() bool { return int(frozen.Load()) >= len(tiers)*len(sentFirst) })
	healthy.Store(false)
	each(func(v videoTier, path string) {
		eventuallyWithin(t, 2*waitTimeout, v.name+path+" comes from the standby", func() bool { return v.read(time.Second, path) == "standby" })
	})
	thaw()
	viewers.Wait()
	each(func(v videoTier, path string) {
		if got := v.read(waitTimeout, path); got != "standby" {
			t.Errorf("%s%s: got %q after the late response, want the standby's", v.name, path, got)
		}
	})
}
