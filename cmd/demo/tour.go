package main

// tour.go shows what the cluster does. Every result comes from the nodes, and is checked before it is printed.

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

const (
	stepTimeout = time.Minute
	retryPause  = 100 * time.Millisecond
	siteName    = "www.cdn.example"
)

var (
	statusLine    = regexp.MustCompile(`(?m)^1\. (.*)$`)
	cacheStatus   = regexp.MustCompile(`Cache-Status: .*`)
	shellSafeWord = regexp.MustCompile(`^[\w.:/-]+$`)
)

// runSteps runs the steps. A new cluster needs a moment to settle, so each is repeated until it
// succeeds.
func (d *demo) runSteps(ctx context.Context) error {
	url, protocol, flag := "https://"+dialAddress(d.nodes[0].https)+"/", "HTTP/3", "--http3"
	if d.nodes[0].https == listenerOff {
		url, protocol, flag = "http://"+dialAddress(d.nodes[0].http)+"/", "HTTP/1.1", "--http1"
	}
	for _, step := range []struct {
		title string
		run   func(context.Context) (string, error)
	}{
		{"Three nodes", d.checkMembers},
		{"A miss at fra, through the shield iad", func(ctx context.Context) (string, error) {
			if _, err := d.purge(ctx, url); err != nil { // an earlier run or attempt may have stored it
				return "", err
			}
			return d.get(ctx, `(?s)^200 OK.* iad; fwd=uri-miss;.* stored, fra; fwd=uri-miss;.* stored; detail=peer$`, url)
		}},
		{"A hit over " + protocol, func(ctx context.Context) (string, error) {
			return d.get(ctx, `(?s)^200 OK, `+protocol+`.* fra; hit;`, flag, url)
		}},
		{"An image", d.convertImage},
		{"GeoDNS", d.locate},
		{"A purge", func(ctx context.Context) (string, error) { return d.purge(ctx, url) }},
	} {
		result, err := retry(ctx, step.run)
		if err != nil {
			return fmt.Errorf("the step %q failed for %v: %w", step.title, stepTimeout, err)
		}
		fmt.Fprintf(d.out, "%s: %s\n", step.title, strings.ReplaceAll(result, "\n", "\n  "))
	}
	return nil
}

// retry returns the first success of a step, or the last failure that the deadline did not cause.
func retry(ctx context.Context, step func(context.Context) (string, error)) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	var failure error
	for {
		result, err := step(ctx)
		if err == nil {
			return result, nil
		}
		if failure == nil || ctx.Err() == nil {
			failure = err
		}
		select {
		case <-ctx.Done():
			return "", failure
		case <-time.After(retryPause):
		}
	}
}

// runEdge runs a command against a node and returns its output.
func (d *demo) runEdge(ctx context.Context, n *node, args ...string) (string, error) {
	args = append(args, "--data="+n.data)
	out, err := d.command(ctx, "edge", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("edge %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// checkMembers checks that each node sees all nodes serving.
func (d *demo) checkMembers(ctx context.Context) (string, error) {
	var shown []string
	for _, n := range d.nodes {
		out, err := d.runEdge(ctx, n, "nodes", "--json")
		if err != nil {
			return "", err
		}
		var list struct {
			Nodes []struct{ Status, Phase string }
		}
		if err := json.Unmarshal([]byte(out), &list); err != nil {
			return "", fmt.Errorf("edge nodes: %w", err)
		}
		serving := 0
		for _, member := range list.Nodes {
			if member.Status == "alive" && member.Phase == "serving" {
				serving++
			}
		}
		if serving != len(d.nodes) {
			return "", fmt.Errorf("%s sees %d nodes serving: %s", n.name, serving, out)
		}
		shown = append(shown, n.name+" at "+n.ip)
	}
	return strings.Join(shown, ", "), nil
}

// get returns the status line and Cache-Status of `edge get`, which must match a pattern.
func (d *demo) get(ctx context.Context, want string, args ...string) (string, error) {
	args = append([]string{"get"}, args...)
	if host, _, _ := net.SplitHostPort(dialAddress(d.nodes[0].https)); !slices.Contains([]string{"127.0.0.1", "::1", "localhost"}, host) {
		args = append(args, "--insecure") // the development certificate does not name that address
	}
	out, err := d.runEdge(ctx, d.nodes[0], args...)
	if err != nil {
		return "", err
	}
	result := strings.TrimPrefix(statusLine.FindString(out), "1. ") + "\n" + cacheStatus.FindString(out)
	if !regexp.MustCompile(want).MatchString(result) {
		return "", fmt.Errorf("unexpected response:\n%s", out)
	}
	return result, nil
}

// locate sends DNS queries with client subnets to the first node, and checks that each answer is the
// nearest node. The built-in country table locates the subnets.
func (d *demo) locate(ctx context.Context) (string, error) {
	shown := []string{siteName + " for two clients"}
	for _, client := range []struct {
		country, network string
		nearest          *node
	}{{"Germany", "85.214.0.0/24", d.nodes[0]}, {"Japan", "133.11.0.0/24", d.nodes[2]}} {
		network := netip.MustParsePrefix(client.network)
		query := new(dns.Msg).SetQuestion(siteName+".", dns.TypeA).SetEdns0(1232, false)
		query.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_SUBNET{
			Code: dns.EDNS0SUBNET, Family: 1, SourceNetmask: uint8(network.Bits()), Address: network.Addr().AsSlice(),
		}}
		reply, err := dns.ExchangeContext(ctx, query, d.nodes[0].dns)
		if err != nil {
			return "", err
		}
		var addresses []string
		for _, record := range reply.Answer {
			addresses = append(addresses, dns.Field(record, 1))
		}
		answer := strings.Join(addresses, " ")
		if answer != client.nearest.ip {
			return "", fmt.Errorf("a client in %s got %q instead of %s (%s)", client.country, answer, client.nearest.ip, client.nearest.name)
		}
		shown = append(shown, fmt.Sprintf("%s in %s gets %s (%s)", network, client.country, answer, client.nearest.name))
	}
	return strings.Join(shown, "\n"), nil
}

// purge purges url, checks that every node confirmed it, and returns a summary.
func (d *demo) purge(ctx context.Context, url string) (string, error) {
	out, err := d.runEdge(ctx, d.nodes[0], "purge", "--wait", "--json", url)
	if err != nil {
		return "", err
	}
	var receipt struct {
		Nodes []struct{ Node, State string }
	}
	if err := json.Unmarshal([]byte(out), &receipt); err != nil {
		return "", fmt.Errorf("edge purge: %w", err)
	}
	var confirmed []string
	for _, n := range receipt.Nodes {
		if n.State == "applied" || n.State == "swept" {
			confirmed = append(confirmed, n.Node)
		}
	}
	if len(confirmed) != len(d.nodes) {
		return "", fmt.Errorf("only %d nodes confirmed the purge: %s", len(confirmed), out)
	}
	slices.Sort(confirmed)
	return fmt.Sprintf("confirmed by %d of %d nodes: %s", len(confirmed), len(receipt.Nodes), strings.Join(confirmed, ", ")), nil
}

// printNextSteps prints the demo's URLs and some commands to try.
func (d *demo) printNextSteps() {
	first, data := d.nodes[0], ""
	if d.data != "data" {
		data = " --data " + shellQuote(d.data)
	}
	fmt.Fprintf(d.out, `
Dashboard: http://%s/ (sign in with the token in %s)
Sample site: http://%s/; its origin: http://%s/_origin/
Try in another terminal:
  bin/edge get --repeat 2 %s
  bin/edge status%s
To watch a failover, keep the dashboard open, stop a program, and request the site again:
  kill %d   # the shield iad: fra then fetches from the origin itself
  kill %d   # the origin: stored pages are still served, and other requests fail
Logs are in %s. Ctrl-C stops everything.
`, dialAddress(first.admin), filepath.Join(d.data, "admin.token"), dialAddress(first.http), dialAddress(d.origin),
		shellQuote(dialAddress(first.http)+"/robots.txt"), data,
		d.nodePrograms[1].cmd.Process.Pid, d.originProgram.cmd.Process.Pid, d.logs())
}

func shellQuote(text string) string {
	if shellSafeWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
