package view

// Top lists use the Space-Saving algorithm (Metwally, Agrawal and El Abbadi, 2005) with sets of eight
// slots: a new key replaces the lowest-ranked key in its set and inherits its rank. Counts decay with a
// time constant of one minute, so a count approximates a rate per minute.

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"math"
	"math/bits"
	"slices"
	"strings"
	"unsafe"

	"edgecdn/internal/reason"
)

const (
	topSlots       = 512
	topSlotsPerSet = 8
	keyBytesMax    = 256
	// topRows is the length of a merged list. Each node sends twice as many.
	topRows        = 20
	decayPerSecond = 1 - 1.0/60
	countMin       = 0.02 // keys below this count are dropped, four minutes after a single request
)

// The lists. The first four are keyed by path.
const (
	byFetches = iota
	byRequests
	byBytes
	byErrors
	byReasons
	byClients
	byAgents
	byReferrers
	byClientBytes
	listCount
)

// ListNames are the names of the top lists.
var ListNames = [listCount]string{"fetches", "requests", "bytes", "errors", "reasons", "clients", "agents", "referrers", "client-bytes"}

type topLists struct {
	seed       maphash.Seed
	lists      [listCount]topList
	parameters [topSlots]parameters // indexed like the slots of the byFetches list
	byMajority bool                 // a slot keeps the diagnosis of most requests, instead of the latest
	queryBuf   []byte               // a buffer for the part of a query that is in the key
}

type topList struct {
	hash  [topSlots]uint64
	rank  [topSlots]float64 // count plus the inherited rank; 0 in an empty slot
	slots []topSlot
	keys  [][keyBytesMax]byte // the host, then the text
}

type topSlot struct {
	index                 int // position in its list
	route                 string
	hostEnd, keyEnd       int
	isHTTPS               bool
	count                 float64
	hitCount              float64 // the part of count that was hits
	sharedCount           float64 // the part that shared a fetch
	fetchMS, timedFetches float64 // sum and number of fetch times
	diagnosis                     // see diagnose
	votes                 float64 // the lead of that diagnosis over all others
	latestTTL             int64   // TTL of the latest response with that diagnosis, or -1 if it was not stored
	queryHashBits         uint64  // one bit per query hash
}

func (t *topLists) init() {
	t.seed = maphash.MakeSeed()
	for i := range t.lists {
		t.lists[i].slots, t.lists[i].keys = make([]topSlot, topSlots), make([][keyBytesMax]byte, topSlots)
	}
}

// add counts a request with the given sampling weight. Query strings are omitted, because they may hold
// secrets.
func (t *topLists) add(r *Request, weight float64) {
	path, query, _ := strings.Cut(r.Target, "?")
	path = cmp.Or(path, "(malformed)")
	// Failures are rare and important, so all are counted. A hit can fail at a slice that is not stored.
	if r.failed() && (r.Kind != Hit || r.Fetch.BodyError != "") {
		t.diagnose(t.count(byErrors, r, path, 1), r, 1)
	}
	if weight == 0 {
		return
	}
	if r.Status/100 == 4 && r.Kind != Local && !r.failed() {
		t.diagnose(t.count(byErrors, r, path, weight), r, weight)
	}
	if s := t.count(byRequests, r, path, weight); r.Kind == Hit {
		s.hitCount += weight
	} else if r.Shared {
		s.sharedCount += weight
	}
	if r.Bytes > 0 {
		t.count(byBytes, r, path, weight*float64(r.Bytes))
	}
	if r.fetchedFromOrigin() {
		t.addFetch(r, path, query, weight)
	}
	if r.Client.IsValid() {
		var buf [64]byte
		address := r.Client.AppendTo(buf[:0])
		client := unsafe.String(&address[0], len(address))
		t.count(byClients, r, client, weight)
		if r.Bytes > 0 {
			t.count(byClientBytes, r, client, weight*float64(r.Bytes))
		}
	}
	if r.UserAgent != "" {
		t.count(byAgents, r, r.UserAgent, weight)
	}
	if referrer, _, _ := strings.Cut(r.Referrer, "?"); referrer != "" {
		t.count(byReferrers, r, referrer, weight)
	}
}

// diagnose lets r explain a slot, unless it loses the majority vote (Boyer and Moore, 1981).
func (t *topLists) diagnose(s *topSlot, r *Request, weight float64) {
	d := r.diagnose()
	if d == s.diagnosis {
		s.votes += weight
	} else if s.votes -= weight; t.byMajority && s.votes > 0 {
		return
	} else {
		s.votes = -s.votes
	}
	if s.diagnosis, s.latestTTL = d, -1; r.Stored {
		s.latestTTL = max(r.TTL, 0)
	}
}

func (t *topLists) addFetch(r *Request, path, query string, weight float64) {
	s := t.count(byFetches, r, path, weight)
	t.diagnose(s, r, weight)
	if r.KeyRules != nil && len(query) <= examinedQueryBytesMax {
		t.queryBuf = r.KeyRules.AppendQuery(t.queryBuf[:0], query)
		query = unsafe.String(unsafe.SliceData(t.queryBuf), len(t.queryBuf))
	}
	if s.queryHashBits == 0 { // the slot is new
		t.parameters[s.index] = parameters{}
	}
	s.queryHashBits |= 1 << (maphash.String(t.seed, query) % 64)
	t.parameters[s.index].add(t.seed, query[:min(len(query), examinedQueryBytesMax)])
	if !r.Fetch.Background {
		s.fetchMS, s.timedFetches = s.fetchMS+weight*millis(r.Fetch.Took), s.timedFetches+weight
	}
	t.count(byReasons, r, r.cause(), weight)
}

func (t *topLists) count(list int, r *Request, text string, weight float64) *topSlot {
	l := &t.lists[list]
	hash := maphash.String(t.seed, r.Host)*31 + maphash.String(t.seed, text)
	i, found := l.slotFor(hash)
	s := &l.slots[i]
	if !found {
		l.hash[i] = hash
		*s = topSlot{index: i, route: r.Route, latestTTL: -1, hostEnd: copyTruncated(l.keys[i][:keyBytesMax/2], r.Host)}
		s.keyEnd = s.hostEnd + copyTruncated(l.keys[i][s.hostEnd:], text)
	}
	l.rank[i] += weight
	s.count, s.isHTTPS = s.count+weight, r.Scheme == "https"
	return s
}

// slotFor returns the slot for a hash, or else the lowest-ranked slot in its set.
func (l *topList) slotFor(hash uint64) (slot int, found bool) {
	first := int(hash%(topSlots/topSlotsPerSet)) * topSlotsPerSet
	slot = first
	for i := first; i < first+topSlotsPerSet; i++ {
		if l.hash[i] == hash && l.rank[i] > 0 {
			return i, true
		}
		if l.rank[i] < l.rank[slot] {
			slot = i
		}
	}
	return slot, false
}

func (t *topLists) decay() {
	for list := range t.lists {
		l := &t.lists[list]
		for i := range l.rank {
			if l.rank[i] == 0 {
				continue
			}
			s := &l.slots[i]
			for _, n := range [...]*float64{&l.rank[i], &s.count, &s.hitCount, &s.sharedCount, &s.fetchMS, &s.timedFetches} {
				*n *= decayPerSecond
			}
			if s.count < countMin {
				l.rank[i] = 0
			}
		}
	}
}

// Row is a line of a top list.
type Row struct {
	// Host and path, or a reason, client, user agent or referrer.
	Key string `json:"key"`
	// Scheme of the latest request, in lists of paths.
	Scheme string `json:"scheme,omitempty"`
	// The list's measure per minute: requests, fetches, bytes or errors.
	PerMinute float64 `json:"per_minute"`
	// The path's requests per minute. hit_ratio is the share that were hits, and shared_ratio the share that used
	// another request's fetch.
	Requests float64 `json:"requests,omitempty"`
	HitRatio float64 `json:"hit_ratio"`
	// The share of requests that were served from another request's fetch. hit_ratio excludes them.
	SharedRatio float64 `json:"shared_ratio"`
	FetchMS     float64 `json:"fetch_ms,omitempty"`
	Why         string  `json:"why,omitempty"`
}

// topRowsOf returns this node's part of a list, for one host or all.
func (c *recorder) topRowsOf(list int, host string) []Row {
	c.lock.Lock()
	defer c.lock.Unlock()
	l := &c.topLists.lists[list]
	var used []int
	for i := range l.rank {
		if s := &l.slots[i]; l.rank[i] > 0 && MatchesHost(host, s.route, unsafe.String(&l.keys[i][0], s.hostEnd)) {
			used = append(used, i)
		}
	}
	slices.SortFunc(used, func(a, b int) int { return cmp.Compare(l.slots[b].count, l.slots[a].count) })
	rows := make([]Row, min(len(used), 2*topRows))
	for n := range rows {
		rows[n] = c.topLists.row(list, used[n])
	}
	return rows
}

func (t *topLists) row(list, i int) Row {
	l := &t.lists[list]
	s := &l.slots[i]
	key := string(l.keys[i][:s.keyEnd])
	switch {
	case list == byReasons:
		return Row{Key: Reason(key[s.hostEnd:]), PerMinute: s.count}
	case list > byErrors:
		return Row{Key: Printable(key[s.hostEnd:]), PerMinute: s.count}
	}
	why := s.reason()
	if list == byFetches {
		why = t.explainFetches(s)
	}
	row := Row{Key: Printable(key), Scheme: "http", PerMinute: s.count, FetchMS: ratio(s.fetchMS, s.timedFetches), Why: Printable(s.withStatus(why))}
	if s.isHTTPS {
		row.Scheme = "https"
	}
	requests := &t.lists[byRequests]
	if at, found := requests.slotFor(l.hash[i]); found {
		row.Requests = requests.slots[at].count
		row.SharedRatio = ratio(requests.slots[at].sharedCount, row.Requests)
		row.HitRatio = ratio(requests.slots[at].hitCount, row.Requests)
		if list == byFetches && s.latestTTL > 0 && requests.slots[at].sharedCount >= s.count/2 { // such as a live playlist, whose query must stay
			row.Why = s.withStatus("concurrent requests share each fetch")
		}
	}
	return row
}

// explainFetches describes why a path is fetched, to help the operator reduce its fetches.
func (t *topLists) explainFetches(s *topSlot) string {
	const manyQueries, shortLifetime = 16, 120
	switch queries := bits.OnesCount64(s.queryHashBits); {
	case s.latestTTL > 0 && s.cause == reason.URIMiss.String() && queries >= manyQueries:
		advice := "see cache.key.query"
		if name := t.parameters[s.index].mostVaried(manyQueries / 2); name != "" {
			advice = name + " varies most; " + advice
		}
		return fmt.Sprintf("%d or more different query strings: %s", queries, advice)
	case s.latestTTL == 0:
		return "revalidated for each request"
	case s.latestTTL > 0 && s.latestTTL < shortLifetime && s.cause != reason.VaryMiss.String():
		return fmt.Sprintf("fresh for only %d s", s.latestTTL)
	}
	return s.reason()
}

// mergeRows adds up rows with the same key and returns the largest.
func mergeRows(rows []Row) []Row {
	largestFirst := func(a, b Row) int { return cmp.Or(cmp.Compare(b.PerMinute, a.PerMinute), cmp.Compare(a.Key, b.Key)) }
	slices.SortFunc(rows, largestFirst) // the busiest node's Why is kept
	merged := mergeBy(rows, func(r *Row) string { return r.Key }, func(sum, r *Row) {
		sum.SharedRatio = mean(sum.SharedRatio, sum.Requests, r.SharedRatio, r.Requests)
		sum.HitRatio = mean(sum.HitRatio, sum.Requests, r.HitRatio, r.Requests)
		sum.FetchMS = mean(sum.FetchMS, sum.PerMinute, r.FetchMS, r.PerMinute)
		sum.PerMinute, sum.Requests = sum.PerMinute+r.PerMinute, sum.Requests+r.Requests
	})
	slices.SortFunc(merged, largestFirst)
	return firstN(merged, topRows)
}

// mergeBy folds items with the same key into the first of them. The result is not nil.
func mergeBy[T any](items []T, key func(*T) string, add func(sum, item *T)) []T {
	merged, index := []T{}, map[string]int{}
	for i := range items {
		k := key(&items[i])
		if at, ok := index[k]; ok {
			add(&merged[at], &items[i])
		} else {
			index[k], merged = len(merged), append(merged, items[i])
		}
	}
	return merged
}

func firstN[T any](items []T, n int) []T { return items[:min(len(items), n)] }

// mean is the weighted mean of two values.
func mean(a, weightA, b, weightB float64) float64 {
	return ratio(a*weightA+b*weightB, weightA+weightB)
}

// ratio returns part/whole rounded to six decimals, or 0 if whole is 0.
func ratio[N uint64 | float64](part, whole N) float64 {
	if whole == 0 {
		return 0
	}
	return math.Round(float64(part)/float64(whole)*1e6) / 1e6
}
