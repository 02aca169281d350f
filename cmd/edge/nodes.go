package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"edgecdn/admin"
)

// nodesCmd lists the cluster's nodes and changes their state.
type nodesCmd struct {
	List    nodesListCmd    `cmd:"" default:"withargs" help:"List the cluster's nodes."`
	Out     nodesOutCmd     `cmd:"" help:"Take a node or site (PoP) out of DNS."`
	In      nodesInCmd      `cmd:"" help:"Put a node or site (PoP) back into DNS."`
	Gone    nodesGoneCmd    `cmd:"" help:"Declare a dead node gone, so purges do not wait for it."`
	Release releaseFenceCmd `cmd:"" help:"Stop a node waiting for missed purges from peers that will not return."`
}

// nodesListCmd lists the cluster's nodes.
type nodesListCmd struct {
	nodeFlags `embed:""`
	JSON      bool `name:"json" help:"Print the response as JSON."`
}

// Help implements kong.HelpProvider.
func (c *nodesListCmd) Help() string {
	return `Shows the cluster as the queried node sees it. A suspect node is alive according to gossip, but its connection has been silent for 2 seconds.

Examples:

  edge nodes
  edge nodes --json
  edge nodes out edge-fra-1
  edge nodes out fra
  edge nodes in fra
  edge nodes gone edge-fra-2`
}

// Run prints the nodes.
func (c *nodesListCmd) Run() error { return c.run(os.Stdout) }

func (c *nodesListCmd) run(stdout io.Writer) error {
	var raw json.RawMessage
	if err := c.call(http.MethodGet, "/v1/nodes", &raw); err != nil {
		return fmt.Errorf("nodes: %w", err)
	}
	if c.JSON {
		_, err := fmt.Fprintf(stdout, "%s\n", raw)
		return err
	}
	var list admin.NodeList
	if err := json.Unmarshal(raw, &list); err != nil {
		return fmt.Errorf("nodes: %w", err)
	}
	if !list.Clustered {
		_, err := fmt.Fprintln(stdout, "this node is not in a cluster: set cluster.listen to join one")
		return err
	}
	w := newColumns(stdout)
	fmt.Fprintln(w, "NODE\tSITE\tSTATUS\tPHASE\tSINCE\tADDRESS\tVERSION\tOPEN REQUESTS\tNOTES")
	for _, n := range list.Nodes {
		open := "-"
		if n.OpenRequests != nil {
			open = fmt.Sprint(*n.OpenRequests)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", n.Name, orDash(n.Site), n.Status, n.Phase,
			time.Since(n.Since).Round(time.Second), n.Address, orDash(n.Version), open, strings.Join(nodeNotes(&n), ", "))
	}
	return w.Flush()
}

func nodeNotes(n *admin.Node) (notes []string) {
	unreachable := slices.DeleteFunc(slices.Clone(n.FailedProbes), func(name string) bool {
		return n.Overloaded && strings.HasPrefix(name, "h3 ")
	})
	for _, x := range []struct {
		is   bool
		text string
	}{
		{n.Self, "this node"}, {n.Out, "out"}, {n.Gone, "gone"}, {n.Cold, "cold"},
		{n.Status == "alive" && !n.Stream, "not connected"},
		{n.SkewSeconds > 5 || n.SkewSeconds < -5, fmt.Sprintf("clock is off by %.0f s", n.SkewSeconds)},
		{n.Overloaded, "overloaded: refuses HTTP/3"},
		{len(unreachable) > 0, "cannot reach its own " + strings.Join(unreachable, " and ")},
		{n.DNSOmitted != "" && !n.Out && !n.Gone, "not in DNS answers: " + n.DNSOmitted},
	} {
		if x.is {
			notes = append(notes, x.text)
		}
	}
	return notes
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// nodesOutCmd takes a node or site out of DNS.
type nodesOutCmd struct {
	nodeChangeArgs `embed:""`
}

// Help implements kong.HelpProvider.
func (c *nodesOutCmd) Help() string {
	return `The node is removed from DNS answers but still serves clients that reach it. Before maintenance, drain it as well.

Examples:

  edge nodes out edge-fra-1
  edge nodes out fra`
}

// Run marks the target as out.
func (c *nodesOutCmd) Run() error { return c.run("out", os.Stdout) }

// nodesInCmd puts a node or site back into DNS.
type nodesInCmd struct {
	nodeChangeArgs `embed:""`
}

// Help implements kong.HelpProvider.
func (c *nodesInCmd) Help() string {
	return `This also undoes edge nodes gone, but only for a node that is running. A stopped node stays gone, so start it first.

Example:

  edge nodes in fra`
}

// Run marks the target as in.
func (c *nodesInCmd) Run() error { return c.run("in", os.Stdout) }

// nodesGoneCmd declares a node gone.
type nodesGoneCmd struct {
	nodeChangeArgs `embed:""`
}

// Help implements kong.HelpProvider.
func (c *nodesGoneCmd) Help() string {
	return `Purges complete without this node. If it returns, it stays out of DNS, ignores its old cache, and gets no publishes or certificates until you run edge nodes in. Also remove it from cluster.seeds.

Example:

  edge nodes gone edge-fra-2`
}

// Run marks the node as gone.
func (c *nodesGoneCmd) Run() error { return c.run("gone", os.Stdout) }

// nodeChangeArgs holds the arguments shared by edge nodes out, in and gone.
type nodeChangeArgs struct {
	nodeFlags `embed:""`
	Target    string `arg:"" help:"Name of the node or, for out and in, of the site."`
}

func (c *nodeChangeArgs) run(action string, stdout io.Writer) error {
	body, err := json.Marshal(admin.NodeChange{Action: action, Target: c.Target})
	if err != nil {
		return err
	}
	var list admin.NodeList
	request := nodeRequest{method: http.MethodPost, path: "/v1/nodes", body: body, timeout: requestTimeout}
	if err := c.callWith(request, &list); err != nil {
		return fmt.Errorf("nodes %s: %w", action, err)
	}
	printWarnings(list.Warnings)
	_, err = fmt.Fprint(stdout, nodeChangeResult(action, c.Target, list.Nodes))
	return err
}

// nodeChangeResult says what a change did. nodes is the list after it.
func nodeChangeResult(action, target string, nodes []admin.Node) string {
	result := fmt.Sprintf("%s is marked %s on all nodes\n", target, action)
	if action != "in" {
		return result
	}
	if i := slices.IndexFunc(nodes, func(n admin.Node) bool { return n.Name == target }); i >= 0 {
		isRunning := nodes[i].Status == "alive" || nodes[i].Status == "suspect"
		if nodes[i].Gone && !isRunning {
			return target + " is not running, so it stays gone: start it, and repeat this command\n"
		}
		return result
	}
	for _, n := range nodes {
		if n.Site == target && n.Gone {
			result += fmt.Sprintf("%s stays gone: while it is running, use edge nodes in %[1]s\n", n.Name)
		}
	}
	return result
}
