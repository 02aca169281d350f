package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestPublishWaitsForImagesAtMostItsTimeout(t *testing.T) {
	const site = `"sites": [{"stored": 1, "image_copies": {"stored": 3, "missing": 1}}]`
	const finished = `"finished": "2027-01-01T00:00:00Z", `
	for _, c := range []struct {
		status        int
		receipt, want string
	}{
		{200, `{"id": "A", ` + finished + site + `}`, "3 of 4"},
		{200, `{"id": "A", ` + finished + site + `}`, "image copies are missing"},
		{200, `{"id": "A", ` + site + `}`, "in the background, as the preload A"},
		{200, `{"id": "A", ` + finished + `"error": "canceled"}`, "the conversions have stopped: canceled"},
		{404, `{"detail": "unknown preload"}`, "the progress is not known"},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet || r.URL.Path != "/v1/preloads/A" {
				t.Errorf("got %s %s, which the scope publish does not allow", r.Method, r.URL)
			}
			w.WriteHeader(c.status)
			io.WriteString(w, c.receipt)
		}))
		defer node.Close()
		command := publishCmd{Timeout: time.Millisecond, Admin: node.URL, Token: "x"}
		var printed strings.Builder
		command.followImages("A", &printed)
		if !strings.Contains(printed.String(), c.want) {
			t.Errorf("for %s, got:\n%s\nwant %q in that", c.receipt, &printed, c.want)
		}
	}
}
