package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// healthcheckCmd is a liveness or readiness probe for supervisors.
type healthcheckCmd struct {
	Admin   string        `env:"EDGE_ADMIN" placeholder:"HOST:PORT" help:"Address or https:// URL of the node's admin listener. Default: read from the data directory."`
	Data    string        `env:"EDGE_DATA" default:"./data" placeholder:"DIR" help:"Data directory of a node on this machine."`
	CACert  string        `name:"cacert" env:"EDGE_CACERT" placeholder:"FILE" help:"PEM file with the CA that verifies the admin listener. Makes --admin use HTTPS. Default: the system's CAs."`
	Ready   bool          `help:"Also fail if the node is starting, draining or stopping (readiness probe)."`
	Timeout time.Duration `default:"3s" placeholder:"TIME" help:"Give up after this long."`
}

// Help implements kong.HelpProvider.
func (c *healthcheckCmd) Help() string {
	return `Exits with 0 if the admin listener responds. It needs no token or shell and prints nothing on success. Use it for HEALTHCHECK in a Dockerfile or an exec probe in Kubernetes.

A draining node passes, because a restart would abort its requests. Use --ready to check readiness.

Examples:

  edge healthcheck --data /var/lib/edge
  edge healthcheck --ready --admin 127.0.0.1:8081`
}

// Run queries the node's health endpoint.
func (c *healthcheckCmd) Run() error { return c.run() }

func (c *healthcheckCmd) run() error {
	flags := nodeFlags{Admin: c.Admin, Data: c.Data, CACert: c.CACert}
	base, err := flags.onlyURL()
	if err != nil {
		return fmt.Errorf("healthcheck: %w", err)
	}
	path := "/healthz"
	if c.Ready {
		path = "/readyz"
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
	if err != nil {
		return fmt.Errorf("healthcheck: %w", err)
	}
	client, err := flags.client()
	if err != nil {
		return fmt.Errorf("healthcheck: %w", err)
	}
	resp, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("healthcheck: %w", connectionError(base, err))
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	var body struct{ Reasons []string }
	_ = json.NewDecoder(io.LimitReader(resp.Body, int64(responseBytesMax))).Decode(&body) // the reasons are optional
	return fmt.Errorf("healthcheck: %s%s returned %d: %s", base, path, resp.StatusCode, strings.Join(body.Reasons, ", "))
}
