package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"edgecdn/admin"
	"edgecdn/cache/purged"
	"edgecdn/internal/textfiletest"
	"edgecdn/node/datadir"
	"edgecdn/purge"
)

// fakePurges records purges. They converge at once, unless neverConverges is set.
type fakePurges struct {
	requests       []purge.Request
	neverConverges bool
	err            error
}

func (f *fakePurges) Purge(ctx context.Context, r purge.Request) (purge.Receipt, error) {
	if f.err != nil {
		return purge.Receipt{}, f.err
	}
	f.requests = append(f.requests, r)
	receipt, _ := f.Receipt(ctx, purge.ID{15: byte(len(f.requests))})
	return receipt, nil
}

func (f *fakePurges) DryRun(_ context.Context, r purge.Request) (purge.Receipt, error) {
	return purge.Receipt{Actor: r.Actor, Kind: r.Kind, Mode: purge.Hard, TargetsTotal: len(r.Targets), State: purge.Pending, DryRun: true, Counts: purged.Count{MemoryCounted: true, Disk: 7}, Nodes: []purge.Node{}}, nil
}

func (f *fakePurges) Receipt(_ context.Context, id purge.ID) (purge.Receipt, bool) {
	i := int(id[15]) - 1
	if i < 0 || i >= len(f.requests) {
		return purge.Receipt{}, false
	}
	r := f.requests[i]
	receipt := purge.Receipt{ID: id, Actor: r.Actor, Kind: r.Kind, Mode: purge.Hard, TargetsTotal: len(r.Targets), State: purge.Swept,
		Counts: purged.Count{Memory: 1, MemoryCounted: true, Disk: 2, Counted: true}, Nodes: []purge.Node{{Name: "edge", State: purge.Swept}}}
	if r.Soft {
		receipt.Mode = purge.Soft
	}
	if r.Reason == "typo" {
		receipt.Note = "nothing matched"
	}
	return receipt, true
}

func (f *fakePurges) List(context.Context, string, purge.ID, int) []purge.Receipt { return nil }
func (f *fakePurges) Watch(context.Context) <-chan purge.Receipt                  { return nil }
func (f *fakePurges) Counts(ctx context.Context, id purge.ID) (purge.Receipt, bool) {
	return f.Receipt(ctx, id)
}
func (f *fakePurges) Wait(ctx context.Context, id purge.ID) (purge.Receipt, error) {
	r, _ := f.Receipt(ctx, id)
	if f.neverConverges {
		<-ctx.Done()
		return r, ctx.Err()
	}
	return r, nil
}

func numberedLines(n int, format string) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format+"\n", i)
	}
	return b.String()
}

func TestPurgeCommand(t *testing.T) {
	for _, tt := range []struct {
		name  string
		cmd   purgeCmd
		stdin string
		kinds []purge.Kind
		sizes []int
		out   string
	}{
		{"URLs", purgeCmd{Targets: []string{"https://a/1", "https://a/2"}, Soft: true, Reason: "why"}, "", []purge.Kind{purge.URL}, []int{2},
			"PURGE                                 KIND  MODE  TARGETS  STATE  MEMORY  DISK  NODES\n00000000-0000-0000-0000-000000000001  url   soft  2        swept  1       2     1 of 1\n"},
		{"prefixes", purgeCmd{Targets: []string{"a/b"}, Prefix: true}, "", []purge.Kind{purge.Prefix}, []int{1}, "prefix"},
		{"hosts", purgeCmd{Targets: []string{"a"}, Host: true, Wait: true}, "", []purge.Kind{purge.Host}, []int{1}, "host"},
		{"groups", purgeCmd{Targets: []string{"x", "y"}, Group: "a"}, "", []purge.Kind{purge.Group}, []int{2}, "group"},
		{"all", purgeCmd{All: true}, "", []purge.Kind{purge.All}, []int{0}, "all"},
		{"from standard input, with one more", purgeCmd{Targets: []string{"-", "https://b/"}}, numberedLines(purge.URLsMax+5, "https://a/%d\n"), []purge.Kind{purge.URL, purge.URL}, []int{purge.URLsMax, 6}, "00000000-0000-0000-0000-000000000002 "},
		{"as many bytes as fit", purgeCmd{Targets: []string{"-"}}, numberedLines(600, "https://a/%d"+strings.Repeat("x", 7<<10)), []purge.Kind{purge.URL, purge.URL, purge.URL}, []int{292, 292, 16}, "00000000-0000-0000-0000-000000000003 "},
		{"hosts in parts", purgeCmd{Targets: []string{"-"}, Host: true}, numberedLines(300, "h%d"), []purge.Kind{purge.Host, purge.Host}, []int{256, 44}, "00000000-0000-0000-0000-000000000002 "},
		{"nothing on standard input", purgeCmd{Targets: []string{"-"}}, " \n# none today\n", nil, nil, "nothing was purged: standard input is empty"},
		{"nothing matched", purgeCmd{Targets: []string{"https://a/"}, Reason: "typo"}, "", []purge.Kind{purge.URL}, []int{1}, "1 of 1\n\n00000000-0000-0000-0000-000000000001: nothing matched\n"},
		{"dry run", purgeCmd{Targets: []string{"https://a/"}, DryRun: true}, "", nil, nil, "-      url   hard  1        dry run  0       about 7  0 of 0"},
		{"dry run with --wait", purgeCmd{Targets: []string{"https://a/"}, DryRun: true, Wait: true}, "", nil, nil, "a dry run counts only this node's cache"},
		{"JSON", purgeCmd{Targets: []string{"https://a/"}, JSON: true}, "", []purge.Kind{purge.URL}, []int{1}, `{"id":"00000000-0000-0000-0000-000000000001",`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := startAdmin(t)
			var out, progress strings.Builder
			tt.cmd.Data, tt.cmd.Timeout = n.dataDir, time.Second
			if err := tt.cmd.run(strings.NewReader(tt.stdin), &out, &progress); err != nil {
				t.Fatal(err)
			}
			var kinds []purge.Kind
			var sizes []int
			keys := map[string]bool{}
			for _, p := range n.purges.requests {
				kinds, sizes, keys[p.Key] = append(kinds, p.Kind), append(sizes, len(p.Targets)), true
				if p.Soft != tt.cmd.Soft || p.Reason != tt.cmd.Reason || p.Actor != admin.TokenFile || p.Key == "" {
					t.Errorf("made %v %v %q %q", p.Soft, p.Kind, p.Reason, p.Key)
				}
			}
			if diff := cmp.Diff([]any{tt.kinds, tt.sizes}, []any{kinds, sizes}); diff != "" || len(keys) != len(kinds) {
				t.Errorf("%s, keys %v", diff, keys)
			}
			if !strings.Contains(out.String(), tt.out) {
				t.Errorf("printed\n%swant\n%s", &out, tt.out)
			}
			if tt.cmd.JSON && !json.Valid([]byte(out.String())) {
				t.Errorf("not JSON: %s", &out)
			}
			if len(sizes) > 1 && !strings.Contains(progress.String(), fmt.Sprintf("in %d purges", len(sizes))) {
				t.Errorf("progress %q", &progress)
			}
		})
	}
}

// Target lists may be hand-written, or exported from spreadsheets and other systems.
func TestPurgeLists(t *testing.T) {
	const a, b = "http://a/1", "http://a/2"
	utf16 := func(text string) string {
		out := "\xff\xfe"
		for _, c := range []byte(text) {
			out += string([]byte{c, 0})
		}
		return out
	}
	for _, tt := range []struct {
		name, list string
		cmd        purgeCmd
		want       []string
	}{
		{"clean", a + "\n" + b + "\n", purgeCmd{}, []string{a, b}},
		{"a byte order mark", "\ufeff" + a + "\n" + b, purgeCmd{}, []string{a, b}},
		{"from Windows", a + "\r\n" + b + "\r\n", purgeCmd{}, []string{a, b}},
		{"UTF-16", utf16(a + "\r\n" + b + "\r\n"), purgeCmd{}, []string{a, b}},
		{"blank lines, spaces and remarks", "# new logo\n\n  " + a + "\t\n" + b + " # and this\n", purgeCmd{}, []string{a, b}},
		{"quotes", `"` + a + "\"\n\"" + b + `"`, purgeCmd{}, []string{a, b}},
		{"quotes and commas", `"` + a + "\",\n\"" + b + `",`, purgeCmd{}, []string{a, b}},
		{"a row", a + ", " + b, purgeCmd{}, []string{a, b}},
		{"a row in quotes", `"` + a + `","` + b + `"`, purgeCmd{}, []string{a, b}},
		{"a row without spaces", strings.Repeat(a+";", 3) + b, purgeCmd{}, []string{strings.Repeat(a+";", 3) + b, a, a, a, b}},
		{"a comma that may be the URL's", a + ",", purgeCmd{}, []string{a + ",", a}},
		{"a URL in a URL", "http://a/200,http://b/x", purgeCmd{}, []string{"http://a/200,http://b/x", "http://a/200", "http://b/x"}},
		{"commas of its own, or another column", "http://a/w_1,h_2/x;y?a,b", purgeCmd{}, []string{"http://a/w_1,h_2/x;y?a,b", "http://a/w_1"}},
		{"another column", a + ",200\n" + b + ";200", purgeCmd{}, []string{a + ",200", a, b + ";200", b}},
		{"hosts in a row", "\ufeffa.example, b.example;c.example", purgeCmd{Host: true}, []string{"a.example", "b.example", "c.example"}},
		{"groups have any text", "\ufeff#1, large\r\n two \r\n", purgeCmd{Group: "a"}, []string{"#1, large", "#1", "large", "two"}},
	} {
		tt.cmd.Targets = []string{"-"}
		got, err := tt.cmd.readTargets(strings.NewReader(tt.list))
		if diff := cmp.Diff(tt.want, got); err != nil || diff != "" {
			t.Errorf("%s: %v %s", tt.name, err, diff)
		}
	}
}

func TestPurgeCommandFails(t *testing.T) {
	for _, tt := range []struct {
		name  string
		cmd   purgeCmd
		stdin string
		set   func(*adminNode)
		code  int
		want  string // substrings of the error, separated by |
	}{
		{"nothing named", purgeCmd{}, "", nil, exitUsage, "URLs, - to read them from standard input, or --all"},
		{"targets beside all", purgeCmd{All: true, Targets: []string{"https://a/"}}, "", nil, exitUsage, "--all takes no targets"},
		{"an empty variable", purgeCmd{Targets: []string{""}, Group: "a"}, "", nil, exitUsage, "nothing to purge"},
		{"a timeout too long", purgeCmd{All: true, Timeout: time.Hour}, "", nil, exitUsage, "--timeout"},
		{"a URL that is none", purgeCmd{Targets: []string{"https://a/", "https://a/#b"}}, "", nil, exitUsage, "https://a/#b: remove the fragment"},
		{"a terminal escape", purgeCmd{Targets: []string{"https://a/\x1b[2J#b"}}, "", nil, exitUsage, "https://a/%1B[2J#b: "},
		{"a pattern that reverses text", purgeCmd{Targets: []string{"http://a/\u202e/*"}}, "", nil, exitUsage, "http://a/%E2%80%AE/*: "},
		{"a host of groups that is none", purgeCmd{Targets: []string{"x"}, Group: "https://a/b"}, "", nil, exitUsage, "groups.host: remove the path"},
		{"after some that were purged", purgeCmd{Targets: []string{"-"}, Host: true}, numberedLines(256, "h%d") + "a/b", nil, exitUsage, "failed after purging 256 targets|a/b: "},
		{"a line too long", purgeCmd{Targets: []string{"-"}}, strings.Repeat("x", 1<<17), nil, exitUsage, "longer than"},
		{"an encoding that is none of URLs", purgeCmd{Targets: []string{"-"}}, "http://a/1\nhttp://a/\xfc\n", nil, exitFailed, "standard input:2: "},
		{"a pattern", purgeCmd{Targets: []string{"http://a/img/*"}}, "", nil, exitUsage, "purge the prefix a/img"},
		{"not applied everywhere", purgeCmd{All: true, Wait: true, Timeout: 10 * time.Millisecond}, "", func(n *adminNode) { n.purges.neverConverges = true }, exitFailed, "not applied on every node within 10ms"},
		{"a node that fails", purgeCmd{All: true}, "", func(n *adminNode) { n.purges.err = errors.New("broken") }, exitFailed, "see the node's log"},
		{"no node", purgeCmd{All: true}, "", func(n *adminNode) { _ = os.Remove(filepath.Join(n.dataDir, datadir.AddrFile)) }, exitFailed, "no running node"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := startAdmin(t)
			if tt.set != nil {
				tt.set(n)
			}
			if tt.cmd.Data = n.dataDir; tt.cmd.Timeout == 0 {
				tt.cmd.Timeout = time.Second
			}
			var out, progress strings.Builder
			err := tt.cmd.run(strings.NewReader(tt.stdin), &out, &progress)
			if err == nil {
				t.Fatal("no error")
			}
			for want := range strings.SplitSeq(tt.want, "|") {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("error %q, want %q", err, want)
				}
			}
			if strings.ContainsAny(err.Error(), "\x1b\u202e") {
				t.Errorf("error %q, want no character that controls a terminal", err)
			}
			code := exitFailed
			if coded, ok := errors.AsType[codedError](err); ok {
				code = coded.code
			}
			if code != tt.code {
				t.Errorf("exit code %d, want %d", code, tt.code)
			}
		})
	}
}

// After a 503 with Retry-After, the purge is sent again with the same idempotency key.
func TestPurgeRetriesWithSameKey(t *testing.T) {
	var requests atomic.Int64
	keys := make(chan string, 3)
	busy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		keys <- r.Header.Get("Idempotency-Key")
		if requests.Add(1) == 1 {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, `{"id":"00000000-0000-0000-0000-000000000001","kind":"all","mode":"hard","state":"applied"}`)
	}))
	defer busy.Close()
	var out, progress strings.Builder
	c := purgeCmd{All: true, Timeout: time.Second, Admin: busy.URL, Token: "x"}
	if err := c.run(nil, &out, &progress); err != nil || !strings.Contains(out.String(), "00000000-0000-0000-0000-000000000001") {
		t.Errorf("%v: %s", err, &out)
	}
	if first, second := <-keys, <-keys; first != second || first == "" {
		t.Errorf("keys %q and %q", first, second)
	}
}

// The batches of a long list use up the token's rate, which also applies to the requests for their receipts.
func TestPurgeWaitsForAReceiptAboveTheRateLimit(t *testing.T) {
	t.Parallel()
	const id = "00000000-0000-0000-0000-000000000001"
	var requests atomic.Int64
	limited := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "1")
		w.WriteHeader([]int{http.StatusAccepted, http.StatusTooManyRequests, http.StatusOK}[requests.Add(1)-1])
		fmt.Fprintf(w, `{"id":%q,"kind":"all","mode":"hard","state":"applied"}`, id)
	}))
	defer limited.Close()
	var out, progress strings.Builder
	c := purgeCmd{All: true, Timeout: time.Second, Admin: limited.URL, Token: "x"}
	if err := c.run(nil, &out, &progress); err != nil || !strings.Contains(out.String(), id) {
		t.Errorf("got %v and %q, want the receipt", err, &out)
	}
}

func TestPurgeListIgnoresFormatting(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	want := []string{"http://a/1", "https://b/2?x=1", "http://a/3"}
	for range 200 {
		text := textfiletest.FormatRandomly(r, want, textfiletest.CommentSyntax{Prefix: "#", BeforeFirstEntry: true, Inline: true})
		if got, err := (&purgeCmd{Targets: []string{"-"}}).readTargets(strings.NewReader(text)); err != nil || !cmp.Equal(got, want) {
			t.Fatalf("%q: %q, %v", text, got, err)
		}
	}
}
