package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"edgecdn/admin"
	"edgecdn/admin/view"
)

// probeCmd tests a node's routes and origins.
type probeCmd struct {
	nodeFlags `embed:""`
	URL       string   `arg:"" help:"The public URL. The scheme defaults to https if the node has an HTTPS listener."`
	Header    []string `short:"H" sep:"none" placeholder:"NAME:VALUE" help:"Request header; may be repeated."`
	Client    string   `placeholder:"ADDRESS" help:"The client's address, for rules and access lists. Default: 127.0.0.1."`
}

// Help implements kong.HelpProvider.
func (c *probeCmd) Help() string {
	return `Fails unless the status is 2xx. The node applies its routes, rules and fallbacks, but skips passwords, its cache and the other nodes. It reads up to 1 MiB within 20 seconds and stores nothing. The token needs the config scope.

Examples:

  edge probe https://www.example.com/`
}

// Run prints the result.
func (c *probeCmd) Run() error {
	q := view.ExplainQuery{URL: c.URL, Headers: c.Header, Client: c.Client}
	if _, err := q.Parse(); err != nil {
		return codedError{fmt.Errorf("probe: %w", err), exitUsage}
	}
	body, _ := json.Marshal(q) // strings always encode
	var p admin.Probe
	if err := c.callWith(nodeRequest{method: http.MethodPost, path: "/v1/probe", body: body, timeout: requestTimeout}, &p); err != nil {
		return fmt.Errorf("probe: %w", err)
	}
	status := "no response"
	if p.Status != 0 {
		status = strconv.Itoa(p.Status)
	}
	result := fmt.Sprintf("%s: %s (%s)", c.URL, status, joinNonEmpty(": ", p.Detail, p.Error))
	if p.Status/100 != 2 || p.Error != "" {
		return fmt.Errorf("probe: %s", result)
	}
	_, err := fmt.Println(result)
	return err
}
