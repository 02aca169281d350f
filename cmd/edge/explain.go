package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"edgecdn/admin/view"
)

// explainCmd shows what each node would do with a request.
type explainCmd struct {
	nodeFlags `embed:""`
	URL       string   `arg:"" help:"The public URL. The scheme defaults to https if the node has an HTTPS listener."`
	Header    []string `short:"H" sep:"none" placeholder:"NAME:VALUE" help:"Request header, for variants, cookies and rules; may be repeated."`
	Method    string   `short:"X" default:"GET" help:"Request method."`
	Client    string   `placeholder:"ADDRESS" help:"The client's address, for rules and access lists."`
	Config    string   `placeholder:"FILE" help:"Ask no node, but explain what this configuration file would do with an empty cache."`
	JSON      bool     `name:"json" help:"Print the response as JSON."`
}

// Help implements kong.HelpProvider.
func (c *explainCmd) Help() string {
	return `Shows the route, the cache key, the source of the TTL, the stale windows, recent purges, and what each node has stored. Nothing is fetched or changed.

With --config it needs no node, network or secret. Passwords, signatures and logins are then named, and assumed to be right.

Examples:

  edge explain www.example.com/products/lamp
  edge explain www.example.com/ -H 'Accept-Encoding: gzip, br' -H 'Cookie: lang=de'
  edge explain --config new.yaml https://www.example.com/old/page`
}

// Run prints the explanation.
func (c *explainCmd) Run() error {
	q := view.ExplainQuery{URL: c.URL, Method: c.Method, Headers: c.Header, Client: c.Client}
	if _, err := q.Parse(); err != nil {
		return codedError{fmt.Errorf("explain: %w", err), exitUsage}
	}
	e, err := c.explain(q)
	if err != nil {
		return fmt.Errorf("explain: %w", err)
	}
	if e.Summary.Copy == nil && c.needsEncoding(e) {
		q.Headers = append(q.Headers, browserEncodings)
		if browser, err := c.explain(q); err == nil && browser.Summary.Copy != nil {
			e = browser
			e.Summary.Note = "shown for a browser (" + browserEncodings + "); no copy is stored for requests without that header"
		}
	}
	if c.JSON {
		out := json.NewEncoder(os.Stdout)
		out.SetIndent("", "  ")
		out.SetEscapeHTML(false)
		return out.Encode(e)
	}
	printExplanation(os.Stdout, e)
	return nil
}

const browserEncodings = "Accept-Encoding: gzip, deflate, br, zstd"

func (c *explainCmd) explain(q view.ExplainQuery) (*view.Explanation, error) {
	if c.Config != "" {
		return explainFile(c.Config, q)
	}
	body, _ := json.Marshal(q) // cannot fail for this type
	e := new(view.Explanation)
	return e, c.callWith(nodeRequest{method: http.MethodPost, path: "/v1/explain", body: body, timeout: requestTimeout}, e)
}

// needsEncoding reports whether the response varies by Accept-Encoding and -H does not set it.
func (c *explainCmd) needsEncoding(e *view.Explanation) bool {
	const name = "accept-encoding"
	return !slices.ContainsFunc(c.Header, func(h string) bool { return strings.HasPrefix(strings.ToLower(h), name) }) &&
		slices.ContainsFunc(e.Nodes, func(n view.NodeExplanation) bool { return slices.Contains(n.Vary, name) })
}

func printExplanation(stdout io.Writer, e *view.Explanation) {
	w, s := newTableWriter(stdout), &e.Summary
	defer w.Flush()
	w.printField("url", s.URL)
	w.printField("route", s.Route)
	for _, rule := range s.Rules {
		w.printField("matches", rule)
	}
	w.printField("requires", strings.Join(s.Requires, ", "))
	w.printField("origin", s.Origin)
	if !strings.HasSuffix(s.URL, s.Target) {
		w.printField("asked for", s.Target)
	}
	for _, header := range s.Headers {
		w.printField("sets header", header)
	}
	w.printField("prefetch", s.Prefetch)
	w.printField("key", strings.Join(s.Key, "  "))
	if len(s.Vary) > 0 {
		w.printField("varies by", fmt.Sprintf("%s (%s on %s; select one with -H)", strings.Join(s.Vary, ", "), pluralize(int64(s.Variants), "variant"), s.Node))
	}
	w.printField("image", s.Image)
	if c := s.Copy; c != nil {
		w.printField("response", fmt.Sprintf("%d, %s", c.Status, formatBytes(c.Bytes)))
		w.printField("cache-control", c.CacheControl)
		w.printField("lifetime", formatSeconds(c.Lifetime)+", by "+c.LifetimeFrom)
		w.printField("served stale", formatStaleWindows(c))
		w.printField("groups", strings.Join(c.Groups, ", "))
	}
	for _, p := range s.Purges {
		name := "purged"
		if p.Soft {
			name = "soft-purged"
		}
		w.printField(name, fmt.Sprintf("%s ago by %s: %s", formatSince(p.Time), p.Actor, p.What))
	}
	w.printField("remedy", s.Remedy)
	w.printField("note", s.Note)
	w.printRow()
	w.printRow("NODE", "STORED IN", "AGE", "FRESH FOR", "ETAG", "NOW")
	for _, n := range e.Nodes {
		tiers, age, fresh, etag := "-", "-", "-", "-"
		if c := n.Copy; c != nil {
			tiers, age, fresh, etag = strings.Join(c.Tiers, " and "), formatSeconds(c.Age), "stale", cmp.Or(c.ETag, "-")
			if c.TTL > 0 {
				fresh = formatSeconds(c.TTL)
			}
		}
		w.printRow(n.Node, tiers, age, fresh, shorten(etag, 24), joinNonEmpty(": ", n.Action, n.Why))
	}
}

// formatStaleWindows returns "" for the copy of a release that does not report them.
func formatStaleWindows(c *view.StoredCopy) string {
	var revalidating, failing string
	if c.StaleWhileRevalidate > 0 {
		revalidating = "for " + formatSeconds(c.StaleWhileRevalidate) + " during revalidation"
	}
	if c.StaleIfError > 0 {
		failing = "for " + formatSeconds(c.StaleIfError) + " if the origin fails"
	} else if c.WhyNoStaleIfError != "" {
		failing = "not if the origin fails: " + c.WhyNoStaleIfError
	}
	return joinNonEmpty("; ", revalidating, failing)
}

func formatSince(t time.Time) string { return formatSeconds(max(0, int64(time.Since(t).Seconds()))) }
