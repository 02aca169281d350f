package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/admin"
	"edgecdn/admin/view"
	"edgecdn/node"
)

// topCmd shows the cluster's traffic.
type topCmd struct {
	nodeFlags `embed:""`
	By        string `default:"fetches" enum:"fetches,requests,bytes,errors,reasons,clients,client-bytes,agents,referrers" help:"What to rank: paths by fetches, requests, bytes or errors; or reasons, clients, client-bytes, agents or referrers."`
	Host      string `help:"Restrict the top list to this host, and show the host even if it is not among the busiest."`
	Once      bool   `help:"Print once and exit. This is the default without a terminal."`
	JSON      bool   `name:"json" help:"Print once, as JSON."`

	periodFlags `embed:""`
}

// Help implements kong.HelpProvider.
func (c *topCmd) Help() string {
	return `Shows problems, rates, nodes, hosts, and the URLs that cause the most origin fetches. In a terminal it updates each second; press q to quit. The top list needs a token with the requests scope.

Examples:

  edge top
  edge top --by bytes --host img.example.com
  edge top --since 02:00 --until 03:00 --by clients`
}

// Run prints the overview.
func (c *topCmd) Run() error {
	if c.isSet() {
		return c.showPast(os.Stdout)
	}
	if c.Once || c.JSON || !node.IsTerminal(os.Stdout) {
		return c.run()
	}
	return runUntilQuit(c.run)
}

func (c *topCmd) run() error {
	var me admin.CurrentToken
	if err := c.call(http.MethodGet, "/v1/me", &me); err != nil {
		return fmt.Errorf("top: %w", err)
	}
	q, noListReason := url.Values{}, me.Missing[admin.ScopeRequests]
	if noListReason == "" {
		q = url.Values{"lists": {c.By}, "host": {c.Host}}
	}
	err := watchEvents(c.nodeFlags, "/v1/live?"+q.Encode(), func(o *view.Overview) bool {
		if c.JSON {
			_ = json.NewEncoder(os.Stdout).Encode(o) // a closed pipe ends the program
			return false
		}
		size, err := unix.IoctlGetWinsize(int(os.Stdout.Fd()), unix.TIOCGWINSZ)
		if err != nil || c.Once {
			c.print(os.Stdout, o, noListReason, len(o.Nodes)+len(o.Hosts))
			return false
		}
		var text strings.Builder
		width, height := int(cmp.Or(size.Col, 80)), int(cmp.Or(size.Row, 24))
		c.print(&text, o, noListReason, height/6)
		fmt.Print(redraw(text.String(), width, height, c.By == "agents"))
		return true
	})
	if err != nil {
		return fmt.Errorf("top: %w", err)
	}
	return nil
}

// redraw returns terminal output that replaces the screen with text, cropped to height. Long lines are wrapped
// or cropped.
func redraw(text string, width, height int, wrap bool) string {
	const home, clearLine, clearBelow = "\x1b[H", "\x1b[K", "\x1b[J"
	screen, lines := home, strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	for i := 0; wrap && width > 1 && i < len(lines); i++ {
		if line := []rune(strings.TrimRight(lines[i], " ")); len(line) >= width {
			lines = slices.Insert(lines, i+1, string(line[width-1:]))
		}
	}
	for _, line := range lines[:min(len(lines), height-1)] {
		screen += fmt.Sprintf("%.*s%s\n", width-1, line, clearLine)
	}
	return screen + clearBelow
}

// print shows the overview, with at most rows nodes and rows hosts. If noListReason is set, it replaces
// the top list.
func (c *topCmd) print(stdout io.Writer, o *view.Overview, noListReason string, rows int) {
	printProblems(stdout, o.Problems)
	w := newTableWriter(stdout)
	defer w.Flush()
	w.printRow(fmt.Sprintf("%s  %.1f requests/s, %s/s, %s, %s per minute", o.Time.Local().Format(time.TimeOnly),
		o.Rate, formatBytes(int64(o.ByteRate)), pluralize(o.Connections, "connection"), pluralize(int64(o.Errors), "error")))
	w.printRow(fmt.Sprintf("from cache %s of requests, %s of bytes; p99 hit %.1f ms, fetch %.1f ms", percent(o.HitRatio+o.SharedRatio), percent(o.ByteHitRatio), o.HitLatency.P99, o.FetchLatency.P99))
	w.printRow()
	printNodeTraffic(w, o.Nodes, rows)
	w.printRow()
	w.printRow(headingWithCount("HOST", rows, len(o.Hosts)), "REQUESTS/S", "FROM CACHE", "OUT/S", "ERRORS/S")
	for i, h := range o.Hosts {
		if i >= rows && !strings.EqualFold(h.Name, c.Host) {
			continue
		}
		w.printRow(h.Name, oneDecimal(h.Rate), percent(h.HitRatio+h.SharedRatio), formatBytes(int64(h.ByteRate)), oneDecimal(h.ErrorRate))
	}
	w.printRow()
	if noListReason != "" {
		w.printRow("no top list: " + noListReason)
		return
	}
	c.printList(w, o.Top[c.By])
}

// printNodeTraffic shows at most rows nodes. The last column exists only if some node knows its uplink.
func printNodeTraffic(w tableWriter, nodes []view.Node, rows int) {
	heading := []string{headingWithCount("NODE", rows, len(nodes)), "STATE", "REQUESTS/S", "FROM CACHE", "OUT/S",
		"TO PEERS/S", "MEMORY", "DISK", "CPU"}
	if slices.ContainsFunc(nodes, func(n view.Node) bool { return n.State != nil && n.State.UplinkLoad != nil }) {
		heading = append(heading, "UPLINK")
	}
	w.printRow(heading...)
	for _, n := range nodes[:min(len(nodes), rows)] {
		w.printRow(nodeTrafficCells(&n)[:len(heading)]...)
	}
}

func nodeTrafficCells(n *view.Node) []string {
	s := n.State
	if s == nil {
		return []string{n.Name, n.Missing, "-", "-", "-", "-", "-", "-", "-", "-"}
	}
	uplink := "-"
	if s.UplinkLoad != nil {
		uplink = percent(*s.UplinkLoad)
	}
	return []string{n.Name, s.Phase, oneDecimal(n.Rate), percent(n.HitRatio + n.SharedRatio),
		formatBytes(int64(n.ByteRate)), formatBytes(int64(n.PeerByteRate)), formatBytes(s.Memory.Bytes),
		formatBytes(s.Disk.Bytes), percent(n.CPU), uplink}
}

func (c *topCmd) printList(w tableWriter, rows []view.Row) {
	w.printRow("PER MINUTE", "TOP "+strings.ToUpper(c.By))
	for _, r := range rows {
		amount, note := oneDecimal(r.PerMinute), r.Why
		if c.ranksBytes() {
			amount = formatBytes(int64(r.PerMinute))
		}
		if r.Scheme != "" {
			note = joinNonEmpty(", ", note, percent(r.HitRatio+r.SharedRatio)+" from cache")
		}
		if r.FetchMS > 0 {
			note += ", " + oneDecimal(r.FetchMS) + " ms"
		}
		w.printRow(amount, c.keyText(r.Key, 80), note)
	}
}

// keyText shortens a key, unless it is a user agent: crawlers put their name last.
func (c *topCmd) keyText(key string, length int) string {
	if c.By == "agents" {
		return key
	}
	return shorten(key, length)
}

func (c *topCmd) ranksBytes() bool { return strings.HasSuffix(c.By, "bytes") }

func headingWithCount(name string, shown, all int) string {
	if shown < all {
		return fmt.Sprintf("%s (%d of %d)", name, shown, all)
	}
	return name
}

func oneDecimal(f float64) string { return fmt.Sprintf("%.1f", f) }

func percent(ratio float64) string { return oneDecimal(100*ratio) + "%" }
