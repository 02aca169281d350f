package gate

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"edgecdn/internal/reason"
	"edgecdn/request/message"
)

// docs/reference/logs.md must document the fields of a log line.
func TestLogFieldsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/logs.md")
	if err != nil {
		t.Fatal(err)
	}
	r := record{
		method: "GET", scheme: "https", host: "h", target: "/", version: "HTTP/2.0", status: 200, bytes: 1, duration: time.Second,
		outcome: &message.Outcome{FwdStatus: 200, HasTTL: true, Stored: true, Collapsed: true, Detail: reason.Private, Tier: "memory"},
		route:   "r", routePattern: "/*", userAgent: "a", referer: "r", node: "n", country: "DE", aborted: true, prefetch: true, refusalReason: "body_bytes",
	}
	var fields map[string]any
	if err := json.Unmarshal(appendJSON(nil, &r), &fields); err != nil {
		t.Fatal(err)
	}
	if len(fields) < 20 {
		t.Errorf("the line has %d fields only", len(fields))
	}
	for name := range fields {
		if !strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("docs/reference/logs.md says nothing about %s", name)
		}
	}
}
