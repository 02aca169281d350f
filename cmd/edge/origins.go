package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"edgecdn/admin"
	"edgecdn/admin/view"
)

// originsCmd shows the state of a node's origins.
type originsCmd struct {
	nodeFlags `embed:""`
	JSON      bool `name:"json" help:"Print the response as JSON."`
}

// Help implements kong.HelpProvider.
func (c *originsCmd) Help() string {
	return `Examples:

  edge origins
  edge origins --json`
}

// Run prints the origins.
func (c *originsCmd) Run() error { return c.run(os.Stdout) }

func (c *originsCmd) run(stdout io.Writer) error {
	var raw json.RawMessage
	if err := c.call(http.MethodGet, "/v1/origins", &raw); err != nil {
		return fmt.Errorf("origins: %w", err)
	}
	if c.JSON {
		fmt.Fprintf(stdout, "%s\n", raw)
		return nil
	}
	var all admin.Origins
	if err := json.Unmarshal(raw, &all); err != nil {
		return fmt.Errorf("origins: %w", err)
	}
	printOrigins(stdout, all.Origins, time.Now())
	return nil
}

func printOrigins(stdout io.Writer, origins []admin.Origin, now time.Time) {
	for i, o := range origins {
		if i > 0 {
			fmt.Fprintln(stdout)
		}
		fmt.Fprintf(stdout, "%s: %s, %d of %d in flight, %d queued, %d retries, %d hedges\n", o.Name, o.Policy, o.Active, o.Concurrency, o.Waiting, o.Retries, o.Hedges)
		if o.DNSError != "" {
			fmt.Fprintf(stdout, "DNS: %s\n", o.DNSError)
		}
		printEndpoints(stdout, o.Endpoints, "requests", now)
	}
}

// printEndpoints prints a table of endpoints. countHeading labels the column that counts how often each
// was chosen.
func printEndpoints(stdout io.Writer, endpoints []admin.Endpoint, countHeading string, now time.Time) {
	var table strings.Builder
	w := newColumns(&table)
	fmt.Fprintln(w, "  endpoint\tpriority\tweight\tshare\thealth\tbreaker\tactive\t"+countHeading+"\tfailures\tlatency")
	for _, e := range endpoints {
		breaker := e.Breaker
		if e.OpenUntil != nil {
			breaker += fmt.Sprintf(" (half-open in %v)", max(0, e.OpenUntil.Sub(now)).Round(100*time.Millisecond))
		}
		health := e.Health
		latency := fmt.Sprintf("%.1fms", e.LatencyMS)
		if e.Error != "" {
			latency = "-" // it would be the load balancer's penalty
		} else if e.ProbeError != "" {
			health += " (" + view.Printable(e.ProbeError) + ")"
		}
		fmt.Fprintf(w, "  %s\t%d\t%d\t%.0f%%\t%s\t%s\t%d\t%d\t%d\t%s\n",
			e.Address, e.Priority, e.Weight, 100*e.Share, health, breaker, e.Active, e.Requests, e.Failures, latency)
	}
	_ = w.Flush() // a Builder never fails
	// The errors are added afterwards, because a line without tabs would end the columns.
	rows := strings.Split(table.String(), "\n")
	fmt.Fprintln(stdout, rows[0])
	for i, e := range endpoints {
		fmt.Fprintln(stdout, rows[i+1])
		if e.Error != "" {
			fmt.Fprintln(stdout, "    down:", view.Printable(e.Error))
		}
	}
}
