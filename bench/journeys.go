package main

// journeys.go measures the later pages of a visit, and the page with which a visitor returns on a new connection.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"
)

const (
	journeysText = "Milliseconds in Chromium on an emulated 4G link (70 ms, 20 Mbit/s), for cached pages of 15 kB whose styles and scripts the browser has already. " +
		"A *later page* is the median of four links that a mouse follows, counted from the release of a button that was held for 90 ms. " +
		"A *returning* visitor opens a new page after the browser has closed its connections, but has kept its TLS session. " +
		"Chromium often returns without proof of its address. QUIC then limits the first reply, " +
		"and the end of the page takes a second round trip, with edge and with Caddy. " +
		"edge and Caddy use HTTP/3, and nginx HTTP/2. Only edge's setting differs between the rows."
	laterPages    = 4
	pressDuration = 90 * time.Millisecond

	// A page of a journey is one link that fills the window. The comment gives it the size of a compressed article.
	journeyPage = `<!doctype html><meta charset=latin1><link rel=icon href=data:,>%s<body>
<a href=%s style="position: fixed; inset: 0; font-size: 40px">The next page</a><!--%s-->`
	// pageTimesScript gives null until the page with this path has been drawn.
	pageTimesScript = `new Promise((done) => {
  const [page] = performance.getEntriesByType('navigation'), [first] = performance.getEntriesByName('first-contentful-paint');
  if (location.pathname != %q || !first) return done(null);
  new PerformanceObserver((largest) => done({
    origin: performance.timeOrigin, html: page.responseEnd, firstPaint: first.startTime,
    largestPaint: largest.getEntries().pop().startTime, protocol: page.nextHopProtocol, delivery: page.deliveryType,
  })).observe({type: 'largest-contentful-paint', buffered: true});
})`
)

var journeyServers = []*server{{name: viaEdge}, {name: viaNginx}, {name: viaCaddy}}

func journeyPath(page int) string { return fmt.Sprintf("/journey-%d.html", page) }

func measureJourneys(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	chromium, err := s.newBrowser()
	if err != nil {
		return nil, err
	}
	paths, err := writeJourney(s.dir + "/www")
	if err != nil {
		return nil, err
	}
	r := s.newResult(t)
	r.Text, r.Columns = journeysText, (&benchmarkTopic{servers: journeyServers}).columns()
	c := visitCase{name: "4G", profile: mobileLink, measure: chromium.travel, figures: []string{
		"later page, HTML", "later page, first paint", "later page, largest paint", "returning, HTML", "returning, first paint",
	}}
	others := []string{viaNginx, viaCaddy}
	for _, setup := range []visitSetup{
		{name: "by default", others: others, protocol: 3},
		{name: "prefetch: press", others: others, protocol: 3, hostConfig: ", cache: {prefetch: press}"},
	} {
		rounds, err := s.compareSites(ctx, &c, setup, paths)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", setup.name, err)
		}
		for i, figure := range c.figures {
			r.Rows = append(r.Rows, visitRow(r.Columns, figure+", "+setup.name, rounds[i]))
		}
	}
	return r, nil
}

// writeJourney writes the first page, the later ones and the one to return to. It returns the paths of all their files.
func writeJourney(dir string) (paths []string, err error) {
	paths, _, err = writeSamplePage(dir, nil)
	var head strings.Builder
	for _, path := range paths {
		tag := "<script src=%s></script>"
		if strings.HasSuffix(path, ".css") {
			tag = "<link rel=stylesheet href=%s>"
		}
		fmt.Fprintf(&head, tag, path)
	}
	random := rand.NewChaCha8([32]byte{2})
	for i := range laterPages + 2 {
		noise := make([]byte, 15_000)
		random.Read(noise)
		page := fmt.Appendf(nil, journeyPage, &head, journeyPath(i+1), bytes.ReplaceAll(noise, []byte("-"), []byte("+")))
		err = errors.Join(err, os.WriteFile(dir+journeyPath(i), page, 0o600))
		paths = append(paths, journeyPath(i))
	}
	return paths, err
}

// pageTimes is the result of pageTimesScript. Origin is in Unix milliseconds, and the other times count from it.
type pageTimes struct {
	Origin, HTML, FirstPaint, LargestPaint float64
	Protocol, Delivery                     string
}

// countFrom makes the times count from start. A prefetched page may be complete before that.
func (p *pageTimes) countFrom(start time.Time) {
	lead := p.Origin - float64(start.UnixMicro())/1000
	p.HTML = max(p.HTML+lead, 0)
	p.FirstPaint += lead
	p.LargestPaint += lead
}

// travel makes one journey with a new profile, and returns the figures of measureJourneys.
func (b *browser) travel(ctx context.Context, w *site) ([]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	t, stop, err := b.openTab(ctx, &w.link.Near)
	if err != nil {
		return nil, err
	}
	defer stop()
	<-time.After(1500 * time.Millisecond) // gives Chromium time to finish starting
	t.open(0)
	var html, firstPaint, largestPaint []float64
	for page := 1; page <= laterPages; page++ {
		times := t.follow(page)
		wantsPrefetch := w.name == viaEdge && w.hostConfig != ""
		if t.err == nil && wantsPrefetch != (times.Delivery == "navigational-prefetch") {
			return nil, fmt.Errorf("page %d has the delivery type %q", page, times.Delivery)
		}
		html = append(html, times.HTML)
		firstPaint = append(firstPaint, times.FirstPaint)
		largestPaint = append(largestPaint, times.LargestPaint)
	}
	t.evaluate("chrome.benchmarking.closeConnections()", nil)
	<-time.After(time.Second)
	back := t.open(laterPages + 1)
	if t.err == nil && back.Protocol != fmt.Sprint("h", w.protocol) {
		return nil, fmt.Errorf("the visitor has returned over %s", back.Protocol)
	}
	return []float64{median(html), median(firstPaint), median(largestPaint), back.HTML, back.FirstPaint}, t.err
}

// open enters the address of a page.
func (t *tab) open(page int) pageTimes {
	start := time.Now()
	t.call("Page.navigate", parameters{"url": "https://" + siteName + journeyPath(page), "transitionType": "typed"}, nil)
	return t.awaitPage(page, start)
}

// follow clicks on the link to a page.
func (t *tab) follow(page int) pageTimes {
	mouse := func(event, button string) {
		t.call("Input.dispatchMouseEvent", parameters{"type": event, "x": 100 + page, "y": 100, "button": button, "clickCount": 1}, nil)
	}
	mouse("mouseMoved", "none")
	<-time.After(300 * time.Millisecond)
	held := time.After(pressDuration)
	mouse("mousePressed", "left")
	<-held
	start := time.Now()
	mouse("mouseReleased", "left")
	return t.awaitPage(page, start)
}

// awaitPage returns the times of a page since start. It asks rarely, so that asking does not delay the page.
func (t *tab) awaitPage(page int, start time.Time) (times pageTimes) {
	for times.Origin == 0 && t.err == nil {
		<-time.After(700 * time.Millisecond)
		t.evaluate(fmt.Sprintf(pageTimesScript, journeyPath(page)), &times)
		if errors.Is(t.err, errRefused) { // the page was changing
			t.err = nil
		}
	}
	times.countFrom(start)
	return times
}
