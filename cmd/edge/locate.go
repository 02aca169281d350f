package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strings"

	"edgecdn/config"
	"edgecdn/dnsgeo"
	"edgecdn/dnsgeo/geo"
)

// locateCmd shows which nodes DNS returns for a client, and why.
type locateCmd struct {
	nodeFlags `embed:""`
	Address   string `arg:"" optional:"" placeholder:"ADDR" help:"Address or network of a client, such as 192.0.2.1 or 192.0.2.0/24."`
	Countries bool   `help:"Show the PoP of every country instead of one client."`
	Name      string `placeholder:"NAME" help:"DNS name to look up. Default: the first name that resolves to nodes."`
	Config    string `placeholder:"FILE" help:"Use this configuration instead of a running node, and assume that all nodes are healthy."`
	JSON      bool   `name:"json" help:"Print the response as JSON."`
}

// Help implements kong.HelpProvider.
func (c *locateCmd) Help() string {
	return `Queries a running node, which knows the health of all nodes, or reads a configuration file.

Examples:

  edge locate 192.0.2.1
  edge locate 2001:db8::/48 --name www.cdn.example.com
  edge locate 192.0.2.1 --config edge.yaml
  edge locate --countries --config edge.yaml`
}

// Run prints the location.
func (c *locateCmd) Run() error { return c.run(os.Stdout) }

func (c *locateCmd) run(stdout io.Writer) error {
	if c.Countries == (c.Address != "") {
		return codedError{errors.New("locate: pass either an address or --countries"), exitUsage}
	}
	find := c.locateViaNode
	if c.Config != "" {
		find = c.locateFromFile
	}
	raw, err := find()
	if err != nil {
		return fmt.Errorf("locate: %w", err)
	}
	if c.JSON {
		fmt.Fprintf(stdout, "%s\n", raw)
		return nil
	}
	if c.Countries {
		var w dnsgeo.World
		if err := json.Unmarshal(raw, &w); err != nil {
			return fmt.Errorf("locate: %w", err)
		}
		if c.Config == "" { // otherwise locateFromFile has printed the warnings
			printDNSWarnings(w.Warnings)
		}
		printPoPsByCountry(stdout, &w)
		return nil
	}
	var l dnsgeo.LocateResult
	if err := json.Unmarshal(raw, &l); err != nil {
		return fmt.Errorf("locate: %w", err)
	}
	printLocation(stdout, &l)
	return nil
}

// locateViaNode queries a running node.
func (c *locateCmd) locateViaNode() (raw json.RawMessage, err error) {
	path, query := "/v1/locate", url.Values{"address": {c.Address}}
	if c.Countries {
		path, query = "/v1/locate/countries", url.Values{}
	}
	if c.Name != "" {
		query.Set("name", c.Name)
	}
	err = c.call(http.MethodGet, path+"?"+query.Encode(), &raw)
	return raw, err
}

// locateFromFile computes the result from the configuration file, without a running node.
func (c *locateCmd) locateFromFile() (json.RawMessage, error) {
	cfg, err := config.LoadDNS(c.Config)
	if err != nil {
		return nil, configError(err)
	}
	if cfg.DNS == nil {
		return nil, errors.New(c.Config + " has no dns section")
	}
	if c.Countries && len(cfg.DNS.Static) == 0 {
		return nil, errors.New(c.Config + " has no dns.nodes: list the PoPs there, or omit --config to query a node of the cluster")
	}
	r, err := dnsgeo.New(*cfg.DNS, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	printDNSWarnings(r.Warnings())
	var found any
	if c.Countries {
		found, err = r.World(c.Name)
	} else {
		found, err = r.Locate(c.Address, c.Name)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(found)
}

func printDNSWarnings(warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(os.Stderr, "warning: dns:", warning)
	}
}

func printPoPsByCountry(stdout io.Writer, world *dnsgeo.World) {
	w := newColumns(stdout)
	defer w.Flush()
	fmt.Fprintf(w, "Answers for %s\n\nCODE\tCOUNTRY\tPOP\tWHY\n", world.Name)
	for _, c := range world.Countries {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", c.Code, c.Name, cmp.Or(c.Site, "-"), c.Reason)
	}
}

func printLocation(stdout io.Writer, l *dnsgeo.LocateResult) {
	w := newColumns(stdout)
	defer w.Flush()
	row := func(name, value string) { fmt.Fprintf(w, "%s\t%s\n", name, value) }
	row("client", l.Address)
	row("place", placeText(&l.Location)+", for network "+l.Network)
	row("name", l.Name)
	row("scope", fmt.Sprintf("/%d", l.Scope))
	for i, r := range l.Records {
		what := ""
		if i == 0 {
			what = "answer"
		}
		row(what, strings.ReplaceAll(r, "\t", " "))
	}
	if len(l.Records) == 0 {
		row("answer", "no records (NODATA)")
	}
	for i, r := range l.Reasons {
		what := ""
		if i == 0 {
			what = "because"
		}
		row(what, r.Subject+": "+r.Text)
	}
}

func placeText(p *geo.Location) string {
	var parts []string
	if p.Site != "" {
		parts = append(parts, "site "+p.Site)
	}
	if p.Country != "" {
		parts = append(parts, p.Country)
	}
	if p.Continent != "" {
		parts = append(parts, p.Continent)
	}
	if p.ASN != 0 {
		parts = append(parts, fmt.Sprintf("AS%d", p.ASN))
	}
	if p.HasPoint {
		parts = append(parts, fmt.Sprintf("%.2f,%.2f", p.Point.Latitude, p.Point.Longitude))
	}
	if len(parts) == 0 {
		return "unknown"
	}
	return strings.Join(parts, " ") + " (" + p.Source + ")"
}
