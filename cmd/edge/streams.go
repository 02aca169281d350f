package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"edgecdn/admin"
)

// streamsCmd shows a node's layer 4 streams.
type streamsCmd struct {
	nodeFlags `embed:""`
	JSON      bool `name:"json" help:"Print the response as JSON."`
}

// Help implements kong.HelpProvider.
func (c *streamsCmd) Help() string {
	return `Examples:

  edge streams
  edge streams --json`
}

// Run prints the streams.
func (c *streamsCmd) Run() error {
	var all admin.Streams
	if err := c.call(http.MethodGet, "/v1/streams", &all); err != nil {
		return fmt.Errorf("streams: %w", err)
	}
	if c.JSON {
		return json.NewEncoder(os.Stdout).Encode(all)
	}
	if len(all.Streams) == 0 {
		fmt.Println("No streams are configured.")
	}
	for i := range all.Streams {
		if i > 0 {
			fmt.Println()
		}
		printStream(os.Stdout, &all.Streams[i], time.Now())
	}
	return nil
}

func printStream(stdout io.Writer, s *admin.Stream, now time.Time) {
	mode := s.Policy
	if s.Draining {
		mode = "removed and draining"
	}
	fmt.Fprintf(stdout, "%s: %s, %d of %d sessions open, %d in total, %d bytes to endpoints, %d to clients\n",
		s.Name, mode, s.Active, s.Limit, s.Sessions, s.BytesToEndpoint, s.BytesToClient)
	line := func(title string, items ...string) {
		if text := strings.Join(items, ", "); text != "" {
			fmt.Fprintf(stdout, "  %s: %s\n", title, text)
		}
	}
	line("tcp", s.TCP...)
	line("udp", s.UDP...)
	line("names", s.Names...)
	line("refused", formatCountsByReason(s.Refused)...)
	line("dropped", formatCountsByReason(s.Dropped)...)
	line("DNS", s.DNSError)
	printEndpoints(stdout, s.Endpoints, "chosen", now)
}

func formatCountsByReason(counts map[string]uint64) (items []string) {
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		items = append(items, fmt.Sprintf("%d (%s)", counts[reason], reason))
	}
	return items
}
