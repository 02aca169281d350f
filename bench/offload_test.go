package main

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

func TestOffloadTracesEndAfterTheirTurns(t *testing.T) {
	const cacheBytes, turns = 64 << 20, 3
	for _, f := range traffics {
		tr := f.trace(cacheBytes, turns)
		policy := newLRU(cacheBytes)
		var fetched tally
		for _, r := range tr.requests {
			if !tr.isHit(policy, r) {
				fetched.add(tr.items[r.item].bytes)
			}
		}
		if got := float64(fetched.bytes) / cacheBytes; got > turns || got < turns-0.5 {
			t.Errorf("%s: LRU fetches %.1f times its size, want %d", f.name, got, turns)
		}
		if fetched.responses == int64(len(tr.requests)) {
			t.Errorf("%s: LRU has no hits", f.name)
		}
		if !slices.Equal(tr.requests, f.trace(cacheBytes, turns).requests) {
			t.Errorf("%s: the trace differs between runs", f.name)
		}
	}
}

// countWithoutCache replays a trace of all kinds of items directly against the handler that wrap makes of the origin.
func countWithoutCache(t *testing.T, wrap func(http.Handler) http.Handler) (*offloadCounts, error) {
	tr := new(offloadTrace)
	tr.newFile(wholeFile, 1, 100)
	tr.newFile(fileWithVary, 1, 20)
	tr.newFile(videoRange, 2, 3000)
	for i := range offloadParts * len(tr.items) {
		tr.request(i%len(tr.items), 0)
	}
	origin := newCountingOrigin(tr.items)
	listening := httptest.NewServer(wrap(origin))
	defer listening.Close()
	c := &fullCache{server: &server{plainAddr: listening.Listener.Addr().String()}, dir: t.TempDir()}
	c.written = func(fetched int64) (int64, error) { return fetched, nil }
	return c.count(t.Context(), origin, tr)
}

func TestOffloadCountsOnlyAfterTheWarmup(t *testing.T) {
	got, err := countWithoutCache(t, func(origin http.Handler) http.Handler { return origin })
	if err != nil {
		t.Fatal(err)
	}
	want := tally{responses: 6 * 4, bytes: 6 * 6120}
	if got.served != want || got.fetched != want || got.writtenBytes != want.bytes {
		t.Errorf("got %+v, want %+v served, fetched and written", *got, want)
	}
}

func TestOffloadRejectsWrongResponses(t *testing.T) {
	_, err := countWithoutCache(t, func(origin http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.Header.Del("Range")
			origin.ServeHTTP(w, r)
		})
	})
	if want := "status 200 with 6000 bytes"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

func TestOffloadTableShowsLossesAndRegressions(t *testing.T) {
	counts := func(misses, written int64) *offloadCounts {
		return &offloadCounts{tally{1000, 1000}, tally{misses, 2 * misses}, written, 5 << 20}
	}
	tableOf := func(edge *offloadCounts) *result {
		other := counts(200, 400)
		all := map[string]*offloadCounts{"edge": edge, "nginx": other, "LRU": other, "S3-FIFO": other}
		return &result{Topic: "offload", Columns: offloadColumns, Rows: [][]string{offloadRow("news", all)}}
	}
	published := tableOf(counts(220, 100))
	want := "news|**78.0 / 56.0**|80.0 / 60.0|||80.0 / 60.0|80.0 / 60.0|1.10|0.10, 0.40, –|5, 5, –"
	if got := strings.Join(published.Rows[0], "|"); got != want {
		t.Errorf("got the row\n%s, want\n%s", got, want)
	}
	for edge, want := range map[*offloadCounts]int{
		counts(224, 110): 0, counts(100, 10): 0, counts(226, 100): 1, counts(220, 130): 1,
	} {
		if got := offloadRegressions([]*result{published}, tableOf(edge)); len(got) != want {
			t.Errorf("%+v: got the regressions %q, want %d", *edge, got, want)
		}
	}
}
