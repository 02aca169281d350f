package view

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"edgecdn/internal/authority"
	"edgecdn/internal/reason"
	"edgecdn/internal/typed"
)

// PurgesShownMax is the maximum number of purges in an Explanation.
const PurgesShownMax = 5

// concurrentExplainsMax limits concurrent explanations on a node, because each reads the disk.
const concurrentExplainsMax = 8

// ExplainQuery describes a request.
type ExplainQuery struct {
	// The URL. Without a scheme, a node assumes https if it has an HTTPS listener.
	URL string `json:"url"`
	// Default GET.
	Method string `json:"method,omitempty"`
	// Header lines such as "Name: value".
	Headers []string `json:"headers,omitempty"`
	// The client address, used by rules and access lists.
	Client string `json:"client,omitempty"`
}

// ParsedQuery is an ExplainQuery as a client would send it.
type ParsedQuery struct {
	Method, Scheme, Authority, Target string
	Client                            netip.Addr
	Fields                            []struct{ Name, Value string }
}

// explainFieldBytesMax limits the URL of a query, and all its headers together.
const explainFieldBytesMax = 32 << 10

// Parse validates q and splits it into its parts. Its error is a *typed.Error.
func (q *ExplainQuery) Parse() (p ParsedQuery, err error) {
	u := typed.SplitURL(q.URL)
	p = ParsedQuery{Method: cmp.Or(typed.Text(q.Method), "GET"), Scheme: u.Scheme, Authority: u.Authority}
	p.Target = "/" + strings.TrimPrefix(u.Target, "/")
	p.Client, err = typed.Address("client", q.Client)
	err = cmp.Or(
		typed.CheckLength("url", authority.Masked(q.URL), explainFieldBytesMax),
		typed.CheckLength("method", q.Method, explainFieldBytesMax),
		typed.CheckLength("headers", strings.Join(q.Headers, "\n"), explainFieldBytesMax),
		err)
	if err != nil {
		return p, err
	}
	if _, ok := authority.Parse(p.Authority, p.Scheme); !ok || !u.IsHTTP() || len(q.URL) > explainFieldBytesMax {
		const advice = "is not a valid URL, such as https://www.example.com/page"
		return p, typed.Invalid("url", authority.Masked(q.URL), advice)
	}
	if !httpguts.ValidHeaderFieldName(p.Method) {
		return p, typed.Invalid("method", q.Method, "is not a valid HTTP method")
	}
	for _, line := range q.Headers {
		name, value, ok := strings.Cut(line, ":")
		name, value = strings.ToLower(typed.Text(name)), typed.Text(value)
		switch {
		case !ok || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value):
			return p, typed.Invalid("headers", line, `is not a valid header, such as "Accept-Language: de"`)
		case name == "host":
			p.Authority = value
		default:
			p.Fields = append(p.Fields, struct{ Name, Value string }{name, value})
		}
	}
	return p, nil
}

// Explanation describes how each node would handle a request.
type Explanation struct {
	// The explanation of the node with the newest copy, or else of a node that knows why, or else of the node that
	// handled this call.
	Summary NodeExplanation   `json:"summary"`
	Nodes   []NodeExplanation `json:"nodes"`
}

// NodeExplanation describes how one node would handle a request.
type NodeExplanation struct {
	Node string `json:"node"`
	// The request would be a cache hit. The action field describes the handling in words.
	Hit    bool   `json:"hit"`
	Action string `json:"action"`
	Why    string `json:"why,omitempty"`
	// The keyword behind why, as in Cache-Status.
	Reason string `json:"reason,omitempty"`
	Remedy string `json:"remedy,omitempty"` // How to get hits, in words.
	// The end of the recorded request on which why rests.
	SeenAt     time.Time `json:"seen_at,omitzero"`
	LastStatus int       `json:"last_status,omitempty"` // The status of that request.
	URL        string    `json:"url,omitempty"`
	Route      string    `json:"route,omitempty"`
	Origin     string    `json:"origin,omitempty"`
	// The status, if edge responds itself. If that response is a redirect, location is set too.
	Status   int    `json:"status,omitempty"`
	Location string `json:"location,omitempty"` // The Location header, if edge responds itself with a redirect.
	// The path and query that the origin is asked for.
	Target string `json:"target,omitempty"`
	Bypass bool   `json:"bypass,omitempty"` // A setting or a measure makes the request bypass the cache.
	// The header lines that the configuration gives to a 200 response without any of its own.
	Headers []string `json:"headers,omitempty"`
	// The credentials that were not checked. Only edge explain --config sets it.
	Requires []string `json:"requires,omitempty"`
	// The matching host, routes and rules, each with its file and line.
	Rules []string `json:"rules,omitempty"`
	// Points to a stored copy under the other scheme, to a way to cache the URL, or to the cause of a redirect loop.
	Note string `json:"note,omitempty"`
	// Which converted copy of an image the request gets, or why none.
	Image string `json:"image,omitempty"`
	// Whether the page gets speculation rules, and if not, why. Absent if the host prefetches nowhere.
	Prefetch string `json:"prefetch,omitempty"`
	// The lines of the cache key.
	Key []string `json:"key,omitempty"`
	// The request headers that select a cached variant.
	Vary     []string    `json:"vary,omitempty"`
	Variants int         `json:"variants,omitempty"` // How many variants the node has stored, including those that it has evicted.
	Copy     *StoredCopy `json:"copy,omitempty"`
	// Purges that matched the URL, newest first. Only in the summary.
	Purges []Purge `json:"purges,omitempty"`
}

// StoredCopy is a stored response. Times are in seconds.
type StoredCopy struct {
	Tiers        []string `json:"tiers"`
	Status       int      `json:"status"`
	Bytes        int64    `json:"bytes"`
	Age          int64    `json:"age"`
	TTL          int64    `json:"ttl"`
	Lifetime     int64    `json:"lifetime"`
	LifetimeFrom string   `json:"lifetime_from"`
	CacheControl string   `json:"cache_control,omitempty"`
	ETag         string   `json:"etag,omitempty"`
	Groups       []string `json:"groups,omitempty"`

	// Seconds after the TTL in which the copy is served during revalidation.
	StaleWhileRevalidate int64 `json:"stale_while_revalidate,omitempty"`
	// Seconds after the TTL in which the copy is served while the origin fails.
	StaleIfError      int64  `json:"stale_if_error,omitempty"`
	WhyNoStaleIfError string `json:"why_no_stale_if_error,omitempty"`
}

// Purge is a purge that matched a URL.
type Purge struct {
	ID    string    `json:"id"`
	Time  time.Time `json:"time"`
	Actor string    `json:"actor"`
	What  string    `json:"what"`
	Soft  bool      `json:"soft"`
}

// RedirectLoopNote is the note for a URL that redirects to itself. It takes precedence over the notes of other
// nodes, which may know only that the redirect has no TTL.
const RedirectLoopNote = "this URL redirects to itself, usually because an http:// origin redirects to HTTPS: " +
	"give the origin an https:// url, or let it trust X-Forwarded-Proto; " +
	`see "Too many redirects" in docs/guides/troubleshooting.md`

// Explain queries all nodes about a request. It returns an error only if q is invalid.
func (v *View) Explain(ctx context.Context, q ExplainQuery) (*Explanation, error) {
	if _, err := q.Parse(); err != nil {
		return nil, err
	}
	e := new(Explanation)
	var purges []Purge
	var note string
	for _, a := range v.queryNodes(ctx, v.cfg.Members(), &query{Explain: &q}) {
		n := a.Explanation
		if a.Missing != "" {
			n.Action, n.Why = "unknown", a.Missing
		}
		purges = append(purges, n.Purges...)
		if note == "" || n.Note == RedirectLoopNote {
			note = n.Note
		}
		n.Node, n.Purges = a.Name, nil
		e.Nodes = append(e.Nodes, n)
		if best := e.Summary.Copy; best == nil && (a.Self || n.Copy != nil) || best != nil && n.Copy != nil && n.Copy.Age < best.Age {
			e.Summary = n
		}
	}
	e.shareCause()
	if e.Summary.Copy == nil {
		e.Summary.Note = note
	}
	for _, n := range e.Nodes {
		if n.Hit && e.Summary.Hit && e.Summary.Note == "" { // only one node may have seen the cookie that costs hits
			e.Summary.Note, e.Summary.Remedy = n.Note, n.Remedy
		}
	}
	if e.Summary.Note == RedirectLoopNote {
		e.Summary.Remedy = "" // it would cache the loop
	}
	slices.SortFunc(purges, func(a, b Purge) int { return cmp.Compare(b.ID, a.ID) }) // IDs sort by time
	e.Summary.Purges = firstN(slices.CompactFunc(purges, func(a, b Purge) bool { return a.ID == b.ID }), PurgesShownMax)
	return e, nil
}

// shareCause tells the nodes that have not seen the URL what the latest evidence of another node says.
func (e *Explanation) shareCause() {
	now := time.Now()
	if e.Summary.Copy == nil && e.Summary.isOpenToEvidence() {
		for _, n := range e.Nodes {
			if n.evidenceAt(now).After(e.Summary.evidenceAt(now)) {
				e.Summary = n
			}
		}
	}
	if e.Summary.evidenceAt(now).IsZero() {
		return
	}
	for i := range e.Nodes {
		n := &e.Nodes[i]
		lacksStatus := e.Summary.LastStatus >= 400 && reason.Parse(n.Reason).Has(reason.LacksTTL)
		isUnaware := n.Reason == reason.URIMiss.String() && e.Summary.Reason != n.Reason
		if n.SeenAt.IsZero() && (isUnaware || lacksStatus) {
			n.Why = e.Summary.Why + ", as seen on " + e.Summary.Node
			n.Reason = e.Summary.Reason
			n.Remedy = e.Summary.Remedy
		}
	}
}

// isOpenToEvidence reports whether another node may know better why the URL is not stored.
func (n *NodeExplanation) isOpenToEvidence() bool {
	why := reason.Parse(n.Reason)
	return why == reason.URIMiss || why.Has(reason.LacksTTL) || !n.SeenAt.IsZero()
}

// evidenceAt returns the earliest time at which the node can have observed its cause, or zero if it knows none.
// A cause without a time comes from the cache, which keeps it for up to a minute.
func (n *NodeExplanation) evidenceAt(now time.Time) time.Time {
	why := reason.Parse(n.Reason)
	if n.SeenAt.IsZero() && (why == reason.NoCache || why.Withdrawal() == reason.MayWithdraw) {
		return now.Add(-time.Minute)
	}
	return n.SeenAt
}

func (v *View) explainLocal(q ExplainQuery) NodeExplanation {
	select {
	case v.explainSlots <- struct{}{}:
		defer func() { <-v.explainSlots }()
		return v.cfg.Explain(q)
	default:
		v.stats.Refused.Add(1)
		return NodeExplanation{Action: "unknown", Why: "concurrency limit reached"}
	}
}

// Fetch describes a recorded GET that was no hit.
type Fetch struct {
	At        time.Time
	Scheme    string
	Status    int
	Abandoned bool
	// Reason and Text say why the response was not stored. They are empty if it could be cached.
	Reason reason.Reason
	Text   string
	// Credential names the cookie or header behind Reason; see trace.Fetch.
	Credential string
}

// LastFetch returns the latest recorded GET of a URL that went to an origin or another node, or else zero.
func (c *recorder) LastFetch(host, target string) (last Fetch) {
	c.lock.Lock()
	defer c.lock.Unlock()
	for _, g := range []*ring{&c.recentOthers, &c.recentFailures} {
		for i := range g.slots {
			r := &g.slots[i]
			ended := r.Start.Add(r.Duration)
			isFetch := r.Method == "GET" && r.Kind != Local && r.Kind != Hit
			if r.Target != target || r.Host != host || !isFetch || !ended.After(last.At) || ended.Before(c.forgottenAt()) {
				continue
			}
			last = Fetch{At: ended, Scheme: strings.Clone(r.Scheme), Status: r.Status, Abandoned: r.wasAbandoned()}
			if r.Kind == Uncacheable || r.Detail == reason.FirstRequest.String() {
				d := r.diagnose()
				last.Reason = reason.Parse(d.cause)
				last.Text = d.withStatus(d.reason())
				last.Credential = d.credential
			}
		}
	}
	return last
}

// forgottenAt returns a time before which a recorded request may not be the last for its URL, because one of
// the rings has dropped later ones.
func (c *recorder) forgottenAt() time.Time {
	if c.recentOthers.droppedUntil.After(c.recentFailures.droppedUntil) {
		return c.recentOthers.droppedUntil
	}
	return c.recentFailures.droppedUntil
}

// LastRedirectedToItself reports whether the latest recorded GET or HEAD of a URL that was not a hit got a
// redirect to that URL, and when that request began.
func (c *recorder) LastRedirectedToItself(scheme, host, target string) (loops bool, latest time.Time) {
	c.lock.Lock()
	defer c.lock.Unlock()
	for _, g := range []*ring{&c.recentOthers, &c.recentFailures} {
		for i := range g.slots {
			r := &g.slots[i]
			sameURL := r.Target == target && r.Host == host && r.Scheme == scheme
			if sameURL && (r.Method == "GET" || r.Method == "HEAD") && r.Kind != Local && r.Start.After(latest) {
				latest = r.Start
				loops = r.RedirectsToItself
			}
		}
	}
	return loops, latest
}
