package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
)

// documentAPI stores one text per path. The text is also its ETag.
func documentAPI() http.HandlerFunc {
	var mu sync.Mutex
	texts := map[string]string{}
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		problem := func(status int) {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(status)
			fmt.Fprintf(w, `{"status":%d}`, status)
		}
		text, exists := texts[r.URL.Path]
		switch match := r.Header.Get("If-Match"); {
		case match != "" && match != `"`+text+`"`, r.Header.Get("If-None-Match") == "*" && exists:
			problem(412)
		case r.Method == "GET":
			w.Header().Set("Cache-Control", "max-age=600")
			if !exists {
				problem(404)
				return
			}
			w.Header().Set("Etag", `"`+text+`"`)
			io.WriteString(w, text)
		case r.Method == "PUT":
			texts[r.URL.Path] = string(body)
			w.WriteHeader(201)
		case r.Method == "PATCH":
			texts[r.URL.Path] += string(body)
			w.WriteHeader(204)
		case r.Method == "DELETE":
			delete(texts, r.URL.Path)
			w.WriteHeader(204)
		default:
			problem(405)
		}
	}
}

// curl gets the same responses through edge as directly from the API, and never an outdated one.
func TestRESTConditionalWrites(t *testing.T) {
	requireProgram(t, "curl")
	api := httptest.NewServer(documentAPI())
	defer api.Close()
	n := startAPI(t, `url: "`+api.URL+`"`, "")
	const text, problem = " text/plain; charset=utf-8", " application/problem+json"
	for _, url := range []string{api.URL + "/direct", "http://" + n.http + "/h1", "https://" + n.https + "/h2"} {
		for _, step := range [][2]string{
			{"", `{"status":404} 404` + problem},
			{"-X PUT -d a -H If-None-Match:*", "201"},
			{"", `a 200` + text + ` "a"`},
			{"-X PUT -d x -H If-None-Match:*", `{"status":412} 412` + problem},
			{`-X PATCH -d b -H If-Match:"a"`, "204"},
			{"", `ab 200` + text + ` "ab"`},
			{`-X DELETE -H If-Match:"a"`, `{"status":412} 412` + problem},
			{"-d x", `{"status":405} 405` + problem},
			{"", `ab 200` + text + ` "ab"`},
			{`-X DELETE -H If-Match:"ab"`, "204"},
			{"", `{"status":404} 404` + problem},
		} {
			args := append(strings.Fields(step[0]), "-sS", "--cacert", n.caFile(), "-w", " %{http_code} %{content_type} %header{etag}", url)
			if out, errs, _ := run(t, "curl", args...); strings.TrimSpace(out) != step[1] {
				t.Errorf("curl %s %s: %s%s, want %s", step[0], url, out, errs, step[1])
			}
		}
	}
	if metricSum(t, n, "edge_cache_stored_total") == 0 {
		t.Error("nothing was stored, so nothing could be outdated")
	}
}

// A POST whose origin connection breaks is retried only if it has an Idempotency-Key and the route
// enables idempotency_key.
func TestRESTIdempotencyKey(t *testing.T) {
	var mu sync.Mutex
	var seen []string
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		if seen = append(seen, r.Header.Get("Idempotency-Key")+string(body)); len(seen) == 1 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(201)
	}))
	defer api.Close()
	n := startAPI(t, `url: "`+api.URL+`", breaker: {off: true}`, "routes: [{path: /payments, idempotency_key: true}]")
	for _, protocol := range protocols {
		c := newClient(t, n, protocol)
		for _, tt := range []struct {
			path   string
			fields []string
			status int
			seen   []string
		}{
			{"/payments", []string{"Idempotency-Key", "k"}, 201, []string{"k{}", "k{}"}},
			{"/payments", nil, 502, []string{"{}"}},
			{"/other", []string{"Idempotency-Key", "k"}, 502, []string{"k{}"}},
		} {
			a := c.send(t, "POST", tt.path, "{}", tt.fields...)
			mu.Lock()
			if a.StatusCode != tt.status || !slices.Equal(seen, tt.seen) {
				t.Errorf("%s %v: %s, the origin saw %q", protocol, tt, a.Status, seen)
			}
			seen = nil
			mu.Unlock()
		}
	}
}
