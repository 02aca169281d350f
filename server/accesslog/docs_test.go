package accesslog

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
	r := Record{
		Method: "GET", Scheme: "https", Host: "h", Target: "/", Version: "HTTP/2.0", Status: 200, Bytes: 1, Duration: time.Second,
		Outcome: &message.Outcome{FwdStatus: 200, HasTTL: true, Stored: true, Collapsed: true, Detail: reason.Private, Tier: "memory"},
		Route:   "r", RoutePattern: "/*", UserAgent: "a", Referer: "r", Node: "n", Country: "DE", Aborted: true, Prefetch: true, RefusalReason: "body_bytes",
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
