package main

// visitor_misses.go measures requests that reach an origin as a visitor's do. The other topics' origin answers at
// once, which hides what a server pays for waiting.

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

const (
	distantOriginDelay = 20 * time.Millisecond
	visitorPassedRow   = "visitor, passed"
	visitorStoredRow   = "visitor, stored"
)

// browserHeaders are those of a navigation in Chromium, on a site with eight cookies.
var browserHeaders = []string{
	"user-agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/156.0.0.0 Safari/537.36",
	"accept: text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,image/webp,image/apng,*/*;q=0.8",
	"accept-encoding: " + browserCodings,
	"accept-language: en-GB,en;q=0.9,de;q=0.8",
	"priority: u=0, i",
	`sec-ch-ua: "Chromium";v="156", "Not.A/Brand";v="24"`,
	"sec-ch-ua-mobile: ?0",
	`sec-ch-ua-platform: "Linux"`,
	"sec-fetch-dest: document",
	"sec-fetch-mode: navigate",
	"sec-fetch-site: same-origin",
	"sec-fetch-user: ?1",
	"upgrade-insecure-requests: 1",
	"referer: https://www.example.com/shop/shoes?page=2",
	"cookie: " + sampleCookies(8),
}

func sampleCookies(n int) string {
	var cookies []string
	for i := range n {
		cookies = append(cookies, fmt.Sprintf("c%d=%s", i, strings.Repeat("0123456789abcdef", 2)))
	}
	return strings.Join(cookies, "; ")
}

// newBrowserRequest returns a GET with browserHeaders.
func newBrowserRequest(ctx context.Context, url string) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	for _, line := range browserHeaders {
		name, value, _ := strings.Cut(line, ": ")
		req.Header.Set(name, value)
	}
	return req, nil
}

func visitorTopic(s *suite) *benchmarkTopic {
	return &benchmarkTopic{
		name:  "visitor",
		title: "A visitor's request to a distant origin",
		description: "h2load, HTTP/2 with TLS, 8 connections of 4 streams, and a browser's 15 headers. " +
			"The origin speaks plain HTTP/1.1, and sends 20 kB after 20 ms. " +
			"A passed response has no-store; for a stored one, every URL is new.",
		note:         "The origin's delay limits the rate.",
		extraServers: []serverStarter{s.newEdge, s.newNginx},
		rows:         visitorRows(),
		prepare:      prepareVisitor,
		load:         loadVisitors,
	}
}

func visitorRows() []row {
	const bodyBytes = 20_000
	respond := fmt.Sprintf("/_origin/respond?size=%d&delay=%v&header=Cache-Control:", bodyBytes, distantOriginDelay)
	passed := row{name: visitorPassedRow, bodyBytes: bodyBytes, connections: 8, streams: 4}
	passed.paths = []string{respond + "no-store"}
	stored := passed
	stored.name = visitorStoredRow
	stored.paths = []string{respond + "public,max-age%3D3600"}
	stored.uniqueURLs = true
	return []row{passed, stored}
}

// prepareVisitor checks that a browser's request is stored if the row has unique URLs, and passed otherwise.
func prepareVisitor(ctx context.Context, _ *suite, target *server, spec *row) error {
	url := "https://" + target.tlsAddr + spec.paths[0] + "&fresh=" + rand.Text()
	first, err := originCountOf(ctx, url, spec.bodyBytes)
	if err != nil {
		return err
	}
	second, err := originCountOf(ctx, url, spec.bodyBytes)
	if err != nil {
		return err
	}
	stored := first == second
	if stored != spec.uniqueURLs {
		return fmt.Errorf("%s: the response is stored: got %v, want %v", target.name, stored, spec.uniqueURLs)
	}
	return nil
}

// originCountOf requests a URL with a browser's headers. It returns how many requests for the URL the origin had
// seen when it made the response.
func originCountOf(ctx context.Context, url string, bodyBytes int64) (int, error) {
	req, err := newBrowserRequest(ctx, url)
	if err != nil {
		return 0, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	size, err := io.Copy(io.Discard, resp.Body)
	if err != nil {
		return 0, err
	}
	if resp.StatusCode != http.StatusOK || size != bodyBytes {
		return 0, fmt.Errorf("%s: got %s with %d bytes, want 200 with %d", url, resp.Status, size, bodyBytes)
	}
	return strconv.Atoi(resp.Header.Get("X-Origin-Count"))
}

// loadVisitors sends as many requests as the origin's delay allows in d.
func loadVisitors(ctx context.Context, _ *suite, target *server, spec *row, d time.Duration) (int64, error) {
	var args []string
	for _, line := range browserHeaders {
		args = append(args, "-H", line)
	}
	return h2loadEach(ctx, target, spec, spec.streams*int(d/distantOriginDelay), args)
}

// h2loadEach sends a number of requests on each connection. Each has its own h2load, because the connections of one
// h2load all request the same URLs.
func h2loadEach(ctx context.Context, target *server, spec *row, requests int, args []string) (int64, error) {
	args = append(args, "-n", strconv.Itoa(requests), "-m", strconv.Itoa(spec.streams), "-i", "-")
	protocol := "h2"
	if spec.plainHTTP {
		protocol = "http/1.1"
		args = append(args, "--h1")
	}
	if spec.header != "" {
		args = append(args, "-H", spec.header)
	}
	statuses := fmt.Sprintf(" %d %dxx", requests, cmp.Or(spec.status, 200)/100)
	var loops loopGroup
	for connection := range spec.connections {
		cmd := exec.CommandContext(ctx, "h2load", args...)
		cmd.Stdin = strings.NewReader(visitorURLs(target, spec, connection, requests))
		loops.run(func() (int64, error) {
			out, err := cmd.CombinedOutput()
			if err != nil {
				return 0, fmt.Errorf("h2load: %w\n%s", err, out)
			}
			for _, want := range []string{"Application protocol: " + protocol, statuses, " 0 errored"} {
				if !strings.Contains(string(out), want) {
					return 0, fmt.Errorf("h2load did not report %q for %s:\n%s", want, target.name, out)
				}
			}
			return int64(requests), nil
		})
	}
	return loops.wait()
}

// visitorURLs returns the URLs of one connection, each on a line. h2load requests them in rotation. Each connection
// begins at another of the row's paths.
func visitorURLs(target *server, spec *row, connection, requests int) string {
	base := "https://" + target.tlsAddr
	if spec.plainHTTP {
		base = "http://" + target.plainAddr
	}
	if !spec.uniqueURLs {
		requests = min(requests, len(spec.paths))
	}
	var lines strings.Builder
	first, unique := connection*len(spec.paths)/spec.connections, rand.Text()
	for n := range requests {
		lines.WriteString(base + spec.paths[(first+n)%len(spec.paths)])
		if spec.uniqueURLs {
			fmt.Fprintf(&lines, "&fresh=%s-%d", unique, n)
		}
		lines.WriteByte('\n')
	}
	return lines.String()
}
