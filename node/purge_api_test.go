package node

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"edgecdn/admin"
	"edgecdn/purge"
)

// adminClient sends authenticated requests to a node's admin API.
type adminClient struct {
	t       *testing.T
	baseURL string
	token   string
}

func newAdminClient(t *testing.T, n *node, data string) *adminClient {
	t.Helper()
	token, err := admin.ReadToken(filepath.Join(data, admin.TokenFile))
	if err != nil {
		t.Fatal(err)
	}
	return &adminClient{t, "http://" + n.admin.Addr(), token}
}

func (o *adminClient) send(method, path, body, key string) *http.Response {
	o.t.Helper()
	req, err := http.NewRequestWithContext(o.t.Context(), method, o.baseURL+path, strings.NewReader(body))
	if err != nil {
		o.t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+o.token)
	req.Header.Set("Content-Type", "application/json")
	if key != "" {
		req.Header.Set("Idempotency-Key", key)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		o.t.Fatal(err)
	}
	return resp
}

// call sends a request, checks the response status and decodes the JSON body into result.
func (o *adminClient) call(method, path, body, key string, status int, result any) {
	o.t.Helper()
	resp := o.send(method, path, body, key)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != status {
		o.t.Fatalf("%s %s: %d %s %v, want %d", method, path, resp.StatusCode, text, err, status)
	}
	if err := json.Unmarshal(text, result); err != nil {
		o.t.Fatalf("%s: %v", text, err)
	}
}

// Every kind of purge sent to the API reaches the cache and returns a receipt.
func TestPurgeAPI(t *testing.T) {
	var originRequests atomic.Int64
	n, data := startNode(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Surrogate-Key", "news")
		fmt.Fprint(w, originRequests.Add(1))
	})
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	addresses, _ := n.server.Addresses()
	host := addresses[0]
	get := func() string {
		resp, err := http.Get("http://" + host + "/static/x?q=1")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(body)
	}
	o := newAdminClient(t, n, data)
	var ids []string
	for i, tt := range []struct {
		body, kind string
		targets    int
		first      string
	}{
		{`{"urls": ["http://HOST/static/x?q=1", "http://HOST/y"], "reason": "wrong price"}`, "url", 2, "http://HOST/static/x?q=1"},
		{`{"prefixes": ["HOST/static/"]}`, "prefix", 1, "HOST/static"},
		{`{"hosts": ["HOST"]}`, "host", 1, "HOST"},
		{`{"groups": {"host": "HOST", "names": ["sport", "news"]}}`, "group", 2, "sport"},
		{`{"all": true}`, "all", 0, ""},
	} {
		before := get()
		if get() != before {
			t.Fatal("not from the cache")
		}
		body := strings.ReplaceAll(tt.body, "HOST", host)
		var dry purge.Receipt
		o.call("POST", "/v1/purges", strings.TrimSuffix(body, "}")+`, "dry_run": true}`, "", 200, &dry)
		if !dry.DryRun || dry.ID != (purge.ID{}) || dry.Counts.Memory != 1 || get() != before {
			t.Errorf("%s: dry run %+v", tt.kind, dry)
		}
		var r purge.Receipt
		o.call("POST", "/v1/purges?wait=all&timeout=1m", body, "", 200, &r)
		if !r.Counts.MemoryCounted || r.Counts.Memory != 1 {
			t.Errorf("%s: counts in the answer: %+v", tt.kind, r.Counts)
		}
		if get() == before {
			t.Errorf("%s: still served", tt.kind)
		}
		if r.Kind != purge.Kind(tt.kind) || r.Mode != "hard" || r.TargetsTotal != tt.targets || r.Entry.Number != uint64(i+1) || len(r.Nodes) != 1 ||
			tt.targets > 0 && r.Targets[0] != strings.ReplaceAll(tt.first, "HOST", host) || (r.Host != "") != (tt.kind == "group") {
			t.Errorf("%+v", r)
		}
		var again purge.Receipt
		o.call("GET", "/v1/purges/"+r.ID.String(), "", "", 200, &again)
		if again.ID != r.ID || again.Reason != r.Reason || again.Actor == "" || !again.Counts.MemoryCounted || again.Counts.Memory != 1 {
			t.Errorf("%+v", again)
		}
		ids = append(ids, r.ID.String())
	}
	// The list is paginated, newest first.
	var listed []string
	for path := "/v1/purges?limit=2"; path != ""; {
		var page struct {
			Purges []purge.Receipt
			Next   string
		}
		o.call("GET", path, "", "", 200, &page)
		for _, r := range page.Purges {
			listed = append([]string{r.ID.String()}, listed...)
		}
		path = page.Next
	}
	if strings.Join(listed, " ") != strings.Join(ids, " ") {
		t.Errorf("listed %q, made %q", listed, ids)
	}
	var problem map[string]any
	o.call("GET", "/v1/purges/"+strings.ToUpper(ids[0]), "", "", 404, &problem)
	o.call("GET", "/v1/purges/01a2056a-7900-7027-86ae-e16c881019d7", "", "", 404, &problem)
	// Idempotency keys.
	var first, second struct{ ID string }
	o.call("POST", "/v1/purges", `{"all": true}`, "k-1", 202, &first)
	o.call("POST", "/v1/purges", `{"all": true}`, "k-1", 202, &second)
	if first != second || first.ID == "" {
		t.Errorf("%v and %v", first, second)
	}
	o.call("POST", "/v1/purges", `{"hosts": ["a.example"]}`, "k-1", 422, &problem)
	// An error that only the cache detects also names the invalid field.
	o.call("POST", "/v1/purges", `{"prefixes": ["a.example/x", "a.example`+strings.Repeat("/x", 40)+`"]}`, "", 422, &problem)
	if text := fmt.Sprint(problem); !strings.Contains(text, "prefixes[1]") {
		t.Error(text)
	}
}

func TestPurgeEvents(t *testing.T) {
	n, data := startNode(t, func(http.ResponseWriter, *http.Request) {})
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	o := newAdminClient(t, n, data)
	var created struct{ ID string }
	// A new node first waits for others to find it. The events of this purge are skipped below.
	o.call("POST", "/v1/purges?wait=all&timeout=30s", `{"hosts": ["other.example.com"]}`, "", 200, &created)
	resp := o.send("GET", "/v1/purges/events", "", "")
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Scan() // the stream is open
	o.call("POST", "/v1/purges", `{"hosts": ["www.example.com"]}`, "", 202, &created)
	for _, state := range []string{"applied", "swept"} {
		for lines.Scan() {
			if text, ok := strings.CutPrefix(lines.Text(), "data:"); ok && !strings.Contains(text, "other.example.com") {
				var r purge.Receipt
				if err := json.Unmarshal([]byte(text), &r); err != nil || r.ID.String() != created.ID || string(r.State) != state {
					t.Errorf("%s %v, want %s", text, err, state)
				}
				break
			}
		}
	}
	if err := lines.Err(); err != nil {
		t.Error(err)
	}
}
