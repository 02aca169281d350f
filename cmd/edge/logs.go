package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"slices"
	"strconv"

	"edgecdn/admin/view"
)

// logsCmd shows requests of all nodes.
type logsCmd struct {
	nodeFlags `embed:""`
	ID        string     `arg:"" optional:"" help:"Show the request with this X-Request-Id in full."`
	Follow    bool       `short:"f" help:"Keep printing new requests."`
	Recent    int        `short:"n" default:"20" placeholder:"N" help:"Start with the last N requests, at most 1000."`
	Host      singleFlag `placeholder:"HOST" help:"Only this host."`
	Path      string     `placeholder:"PREFIX" help:"Only paths with this prefix."`
	Client    string     `placeholder:"ADDRESS" help:"Only this client address or network."`
	Status    string     `help:"Only these statuses, such as 404 or 404,5xx."`
	Outcome   string     `help:"Only hit, validated, fetched, uncacheable or local; error selects 5xx responses, and miss all requests that went to an origin."`
	Slower    string     `placeholder:"DURATION" help:"Only requests that took at least this long, such as 500ms."`
	Node      string     `help:"Only this node."`
	JSON      bool       `name:"json" help:"Print a line of JSON for each request."`
}

// Help implements kong.HelpProvider.
func (c *logsCmd) Help() string {
	return `Works without an access log: each node keeps its latest requests in memory, and a sample of its hits. Needs a token with the requests scope. A token with hosts sees only their requests.

Examples:

  edge logs --status 5xx
  edge logs -f --host www.example.com --path /account --slower 500ms
  edge logs 7f3a09c2d41be605`
}

// Run prints requests.
func (c *logsCmd) Run() error {
	q := url.Values{
		"id": {c.ID}, "host": {string(c.Host)}, "path": {c.Path}, "status": {c.Status}, "outcome": {c.Outcome}, "slower": {c.Slower},
		"client": {c.Client}, "node": {c.Node}, "recent": {strconv.Itoa(c.Recent)},
	}
	if c.Follow {
		q.Set("follow", strconv.Itoa(view.FollowRequestsMax))
	}
	maps.DeleteFunc(q, func(_ string, values []string) bool { return values[0] == "" })
	if _, err := view.ParseFilter(q.Get); err != nil {
		return codedError{fmt.Errorf("logs: --%w", err), exitUsage}
	}
	var last view.Batch
	err := watchEvents(c.nodeFlags, "/v1/tail?"+q.Encode(), func(b *view.Batch) bool {
		for _, name := range slices.Sorted(maps.Keys(b.Missing)) {
			if last.Missing[name] == "" {
				printError(fmt.Sprintf("cannot show requests from %s: %s", name, b.Missing[name]))
			}
		}
		for i := range b.Requests {
			c.print(os.Stdout, &b.Requests[i])
		}
		if b.Skipped > 0 {
			printError(pluralize(int64(b.Skipped), "request") + " skipped: narrow the filter")
		}
		last = *b
		return c.Follow
	})
	if err != nil {
		return fmt.Errorf("logs: %w", err)
	}
	if c.ID != "" && len(last.Requests) == 0 {
		return fmt.Errorf("logs: request %.130q is not in any node's recent requests: search the access log", c.ID)
	}
	return nil
}

func (c *logsCmd) print(stdout io.Writer, e *view.Entry) {
	switch {
	case c.JSON:
		_ = json.NewEncoder(stdout).Encode(e) // a closed pipe ends the program
	case c.ID != "":
		printRequest(stdout, e)
	default:
		line := fmt.Sprintf("%s %s %3d %-11s %7.1f ms  %-15s  %s %s%s", e.Time.Local().Format("15:04:05.000"), e.Node, e.Status, e.Label(), e.MS, cmp.Or(e.Client, "-"), e.Method, e.Host, e.Target)
		if e.Why != "" {
			line += "  (" + e.Why + ")"
		}
		fmt.Fprintln(stdout, view.Printable(joinNonEmpty("  ", line, e.ID)))
	}
}

func printRequest(stdout io.Writer, e *view.Entry) {
	w := newTableWriter(stdout)
	defer w.Flush()
	w.printField("request", fmt.Sprintf("%s %s://%s%s %s", e.Method, e.Scheme, e.Host, e.Target, e.Protocol))
	w.printField("time", e.Time.Local().Format("2006-01-02 15:04:05.000")+" on "+e.Node)
	w.printField("client", joinNonEmpty(", ", e.Client, e.Agent))
	w.printField("referrer", e.Referrer)
	w.printField("trace", e.Trace)
	w.printField("response", fmt.Sprintf("%d, %s in %.1f ms", e.Status, formatBytes(e.Bytes), e.MS))
	if e.Aborted {
		w.printField("aborted", "the response was not sent completely")
	}
	w.printField("cache", joinNonEmpty(": ", e.Label(), e.Why))
	if e.Origin != "" {
		w.printField("fetch", fmt.Sprintf("origin %s, %.1f ms", e.Origin, e.FetchMS))
	}
	w.printField("shared with", e.SharedWith)
	for i, try := range e.TryList {
		if i == len(e.TryList)-1 { // the list may omit attempts before the last
			i = e.Tries - 1
		}
		w.printField(fmt.Sprint("attempt ", i+1), fmt.Sprintf("%s: %s after %.1f ms", try.Endpoint, cmp.Or(try.Error, strconv.Itoa(try.Status)), try.MS))
	}
}
