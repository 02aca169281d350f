package purged

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

func urlPurge(name string) Purge { return Purge{Kind: URL, Host: "a.test", Name: name} }

// eachStored calls do for the objects in memory, of which there must be some.
func eachStored(t *testing.T, table *Table, do func(*store.Stored)) {
	t.Helper()
	n := 0
	if err := table.store.Walk(t.Context(), func(s store.Stored) { n++; do(&s) }); err != nil || n == 0 {
		t.Fatalf("found %d objects with error %v, want some", n, err)
	}
}

// wantHidden checks the reason why the objects in memory are unusable, or that there is none.
func wantHidden(t *testing.T, table *Table, want string) {
	t.Helper()
	for range 2 { // the second check uses what the first has recorded
		eachStored(t, table, func(s *store.Stored) {
			if why, _ := table.Peek(s); why.String() != want || table.Admits(s) != (want == "") {
				t.Errorf("got reason %q and admitted %v, want reason %q", why, table.Admits(s), want)
			}
		})
	}
}

func TestFenceIsTemporaryAndPurgeIsNot(t *testing.T) {
	table := filledTable(t, 1)
	wantHidden(t, table, "")
	mustPurge(t, table, urlPurge("/other"))
	wantHidden(t, table, "")
	fence := table.Fence()
	wantHidden(t, table, "fenced")
	expect(t, "an earlier fetch is affected", table.ChangedSince(&store.Meta{}, fence-1), true)
	expect(t, "a later fetch is affected", table.ChangedSince(&store.Meta{}, fence), false)
	table.Unfence()
	wantHidden(t, table, "")
	table.Fence()
	order := mustPurge(t, table, urlPurge("/0"))
	wantHidden(t, table, "purged")
	table.Unfence()
	wantHidden(t, table, "purged")
	expect(t, "count", countOf(table, order), Count{Memory: 1})
	expect(t, "purged lookups", table.Stats().PurgedFound.Load(), 4)
	expect(t, "fenced lookups", table.Stats().FencedFound.Load(), 2)
}

func TestOverlappingChecksCountOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, soft := range []bool{false, true} {
			table := filledTable(t, 1)
			order := mustPurge(t, table, Purge{Kind: Everything, Soft: soft})
			eachStored(t, table, func(s *store.Stored) {
				first, second, third := table.BeginCheck(s), table.BeginCheck(s), table.BeginCheck(s)
				expect(t, "the first admits", table.FinishCheck(first, s), soft)
				expect(t, "the second admits", table.FinishCheck(second, s), soft)
				Discard(s)
				expect(t, "a check that ends after Discard admits", table.FinishCheck(third, s), false)
			})
			expect(t, "count", countOf(table, order), Count{Memory: 1})
		}
	})
}

func TestEarliestSoftPurgeStartsTheStaleWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, kinds := range [][2]Kind{{URL, Host}, {Host, URL}} {
			table, at := filledTable(t, 1), time.Now()
			for _, kind := range kinds {
				mustPurge(t, table, Purge{Kind: kind, Host: "a.test", Name: "/0", Soft: true})
				time.Sleep(time.Second)
			}
			eachStored(t, table, func(s *store.Stored) {
				_, staleAt := table.Peek(s)
				expect(t, "stale in memory from", staleAt, at.UnixNano())
				expect(t, "stale on disk from", table.Filter(s.Meta()).FreshUntil, at.UnixNano())
			})
			wantHidden(t, table, "")
			again := mustPurge(t, table, Purge{Kind: Everything, Soft: true, At: at})
			wantHidden(t, table, "")
			expect(t, "count of a purge of stale responses", countOf(table, again), Count{})
			marker := &store.Meta{Header: policy.MergeVaryMarker(nil, []string{"a"}).Encode()}
			expect(t, "a Vary marker after a soft purge", table.Filter(marker), marker)
		}
	})
}

func TestPurgeOfEverythingDoesNotEndItsBatch(t *testing.T) {
	table := filledTable(t, 1)
	mustPurge(t, table, Purge{Kind: Everything, Soft: true}, urlPurge("/0"))
	wantHidden(t, table, "purged")
}

func TestPurgeSparesAFetchThatBeganAfterIt(t *testing.T) {
	for _, soft := range []bool{false, true} {
		table := filledTable(t, 0)
		meta := &store.Meta{URL: table.URLHash("https://a.test/")}
		order := mustPurge(t, table, Purge{Kind: URL, Host: "a.test", Name: "/", Soft: soft})
		future := table.FutureOrder()
		expect(t, "FutureOrder is well ahead, in the same boot", future > order+1000 && BootOf(future) == BootOf(order), true)
		table.AdvanceOrderTo(future)
		expect(t, "the next order", mustPurge(t, table, urlPurge("/other")), future+1)
		expect(t, "an earlier fetch is affected", table.ChangedSince(meta, order-1), true)
		expect(t, "a later fetch is affected", table.ChangedSince(meta, order), false)
	}
}

func TestPurgeSelectsByName(t *testing.T) {
	table, rt := filledTable(t, 0), new(route.Route)
	table.matchRoute = func(string, string) (*route.Route, error) { return rt, nil }
	matches := table.Matcher(&message.Request{Scheme: "http", Host: "a.test", Target: "/a/b?c", Route: rt}, []string{"g"})
	for p, want := range map[Purge]bool{
		urlPurge("/a/b?c"): true, urlPurge("/a/b?d"): false, {Kind: Everything}: true,
		{Kind: Prefix, Host: "a.test", Name: "/a"}: true, {Kind: Prefix, Host: "a.test", Name: "/b"}: false,
		{Kind: Host, Host: "a.test"}: true, {Kind: Host, Host: "b.test"}: false,
		{Kind: Group, Host: "a.test", Name: "g"}: true, {Kind: Group, Host: "a.test", Name: "h"}: false, {Kind: Group, Host: "b.test", Name: "g"}: false,
	} {
		expect(t, fmt.Sprint(p.Kind, " ", p), matches(p), want)
	}
	rt.SharesKeys, rt.Key.Host = true, new(false)
	matches = table.Matcher(&message.Request{Scheme: "http", Host: "b.test", Target: "/", Route: rt}, nil)
	expect(t, "a purge of a host that shares its keys", matches(Purge{Kind: Host, Host: "a.test"}), true)
	expect(t, "names of kinds", fmt.Sprint(Kind(0), URL, Everything, Everything+1), "unknown url everything unknown")
	expect(t, "a purge with http", Purge{Kind: URL, Scheme: "http", Host: "a.test", Name: "/"}.Check(), nil)
}

func TestQueryOfAnUnknownHostWidensThePurge(t *testing.T) {
	for _, c := range []struct {
		rt           *route.Route
		name, stored string
		want         bool
	}{
		{new(route.Route), "/a?x", "/a?y", false},
		{nil, "/a?x", "/a?y", true},
		{nil, "/a?x", "/b", false},
		{nil, "/a", "/a?y", false},
		{nil, strings.Repeat("/a", PrefixDepthMax+1) + "?x", "/b", true},
	} {
		table := filledTable(t, 0)
		table.matchRoute = func(string, string) (*route.Route, error) { return c.rt, nil }
		mustPurge(t, table, urlPurge(c.name))
		meta := table.NameHashes(&message.Request{Scheme: "https", Host: "a.test", Target: c.stored, Route: new(route.Route)})
		expect(t, fmt.Sprintf("%s purges %s (host known: %v)", c.name, c.stored, c.rt != nil), table.Filter(&meta) == nil, c.want)
	}
}

func TestUnknownKindIsRefused(t *testing.T) {
	for _, kind := range []Kind{0, Everything + 1} {
		if err := (Purge{Kind: kind, Host: "a.test", Name: "/"}).Check(); !errors.Is(err, ErrInvalid) {
			t.Errorf("kind %d: got %v, want %v", kind, err, ErrInvalid)
		}
	}
}

func TestInvalidationHidesAStoredResponse(t *testing.T) {
	table := filledTable(t, 1)
	table.Invalidate("a.test", []uint64{table.URLHash("https://a.test/0")})
	wantHidden(t, table, "purged")
}

func TestDeepPathHasALabelForEachPrefix(t *testing.T) {
	r := &message.Request{Scheme: "https", Host: "a.test", Target: "/a/b/c/d", Route: new(route.Route)}
	expect(t, "labels", len(filledTable(t, 0).Labels(r, nil)), 5)
}

// Each check has its own copy of the response, as if both had read it before either marked it stale.
func TestSimultaneousChecksCountASoftPurgeOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := filledTable(t, 1)
		order := mustPurge(t, table, Purge{Kind: Everything, Soft: true})
		eachStored(t, table, func(s *store.Stored) {
			for _, check := range []PendingCheck{table.BeginCheck(s), table.BeginCheck(s)} {
				fresh := *s.Value().(*policy.Response)
				expect(t, "admitted", table.purges.finishCheck(check, &fresh, s.Seen(), true), true)
			}
		})
		expect(t, "count", countOf(table, order), Count{Memory: 1})
	})
}

func TestReplayingASoftPurgeAgainKeepsItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, first := filledTable(t, 1), time.Now()
		for range 2 {
			expect(t, "error", table.Replay(1, []Purge{{Kind: Everything, Soft: true}}), nil)
			time.Sleep(time.Second)
		}
		eachStored(t, table, func(s *store.Stored) {
			expect(t, "stale from", table.Filter(s.Meta()).FreshUntil, first.UnixNano())
		})
	})
}

// A purge whose order is not yet published shows whether a check has read the table.
func TestCurrentObjectIsNotLookedUpUntilTheOrderChanges(t *testing.T) {
	table := filledTable(t, 1)
	table.purges.write(1, []hashedName{{kind: Everything}})
	wantHidden(t, table, "")
	wantInvalid(t, table, 7, 0, false)
	table.AdvanceOrderTo(1)
	wantHidden(t, table, "purged")
	wantInvalid(t, table, 7, 0, true)
}
