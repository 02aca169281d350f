package node

// sim_clients_test.go has two kinds of clients with URLs and oracles of their own: members who poll a personal URL,
// and a crawler in an archive. They run in the simulation's synctest bubble.

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"time"
)

const (
	simInbox        = "/api/inbox"
	simPollTime     = 3 * time.Second // how long the origin holds a poll
	simPollInterval = 20 * time.Second

	simArchive      = "/archive/"
	simArchivePages = 40
	simCrawlDelay   = 400 * time.Millisecond
	// simConfirmationPause is how long a node ignores a kind of refusal that has proved to concern only the client.
	simConfirmationPause = 10 * time.Second
)

// pollInboxes lets two members poll each node at once, if that is due.
func (s *sim) pollInboxes() {
	for _, n := range s.nodes {
		p := n.process
		if p == nil || time.Since(p.polledAt) < simPollInterval {
			continue
		}
		displaced := p.cache.Stats().MarksDisplaced.Load() // the node may have forgotten the URL, as after a lull
		if time.Since(p.polledAt) > 2*simPollInterval || displaced > p.marksDisplaced {
			p.busySince = time.Now()
		}
		p.marksDisplaced = displaced
		p.polledAt = time.Now()
		isBusy := time.Since(p.busySince) > 2*simPollInterval
		s.pollInbox(n, isBusy)
		s.pollInbox(n, isBusy)
	}
}

func (s *sim) pollInbox(n *simNode, isBusy bool) {
	x := s.newExchange(n, http.MethodGet, simInbox, nil)
	x.req.Header.Set("User-Agent", string(simMember))
	x.req.Header.Set("Cookie", "session="+x.id[1:])
	s.running.Go(func() {
		s.exchange(&x, discardBody)
		s.locked(func() { s.judgePoll(&x, isBusy) })
	})
}

// judgePoll knows a poll that has waited for another by its double duration. The caller holds mu.
func (s *sim) judgePoll(x *simExchange, isBusy bool) {
	what := s.describe(x)
	if recipient := x.header.Get("X-For"); recipient != "" {
		s.require(oracleRecipient, recipient == x.id, nil, "the response to %s for %s", recipient, what)
	}
	if isBusy && x.node.process == x.process && s.originIsCalm(x.began) {
		isPrompt := x.status == http.StatusOK && x.waited < simPollTime*3/2
		s.check(oraclePersonal, isPrompt, nil, "%s, after %v, of which the origin took %v", what, x.waited, simPollTime)
	}
}

// renderInbox answers a poll. The caller holds mu.
func (e *simEndpoint) renderInbox(r *http.Request, h http.Header) (status int, body []byte) {
	e.sleep(simPollTime)
	e.process(true)
	if status := simStatuses[e.mode]; status != 0 {
		return status, nil
	}
	h.Set("Cache-Control", "private")
	h.Set("X-For", r.Header.Get("Test-Request"))
	return 0, []byte("no mail")
}

// crawl lets the refused crawler request many stale pages that nobody else wants. It needs a calm cluster and origin.
func (s *sim) crawl(r *rand.Rand) {
	n := s.someNode(r)
	window := pick(r, "stale-if-error", "stale-while-revalidate")
	s.say("  a crawler at %s, for pages with %s", n.name, window)
	readArchive := func(role simRole, delay time.Duration) {
		for i := range simArchivePages {
			x := s.newExchange(n, http.MethodGet, fmt.Sprintf("%s%d?%s", simArchive, i, window), nil)
			x.req.Header.Set("User-Agent", string(role))
			s.running.Go(func() { s.exchange(&x, discardBody) })
			time.Sleep(delay)
		}
		time.Sleep(2 * simSlack) // background requests end, and the pages expire
	}
	readArchive(simGuest, simLatency)
	s.locked(func() { clear(s.archiveRenders) })
	readArchive(simCrawler, simCrawlDelay)
	s.locked(func() {
		const took = simArchivePages * simCrawlDelay
		const limit = int(1 + took/simConfirmationPause)
		for from, renders := range s.archiveRenders {
			s.check(oracleRefused, renders <= limit, nil, "%d renders for %v after %d requests in %v, want at most %d",
				renders, from, simArchivePages, took, limit)
		}
	})
}

// renderArchive answers with a page whose query names its stale window. The caller holds mu.
func (e *simEndpoint) renderArchive(r *http.Request, h http.Header) (status int, body []byte) {
	if r.UserAgent() == string(simCrawler) {
		return http.StatusForbidden, nil
	}
	e.s.archiveRenders[netip.MustParseAddrPort(r.RemoteAddr).Addr()]++
	e.sleep(2 * simCrawlDelay) // so that refusals arrive during a confirmation
	h.Set("Cache-Control", "max-age=3, "+r.URL.RawQuery+"=3600")
	h.Set("ETag", `"archived"`)
	return 0, []byte("old news")
}
