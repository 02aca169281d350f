package node

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"edgecdn/config"
	"edgecdn/node/datadir"
	"edgecdn/request/route"
)

// keyRulesNode is an in-process node that tests can reload or restart with different cache key rules.
type keyRulesNode struct {
	t              *testing.T
	origin         string
	originRequests atomic.Int64
	configFile     string
	dataDir        string
	n              *node
	stop           func()
}

func newKeyRulesNode(t *testing.T) *keyRulesNode {
	dir := t.TempDir()
	r := &keyRulesNode{t: t, configFile: filepath.Join(dir, "edge.yaml"), dataDir: filepath.Join(dir, "data")}
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		fmt.Fprint(w, r.originRequests.Add(1))
	}))
	t.Cleanup(backend.Close)
	r.origin = backend.URL
	return r
}

func (r *keyRulesNode) write(key string) *config.Config {
	r.t.Helper()
	text := fmt.Sprintf(`server: {http: ["127.0.0.1:0"], access_log: {format: "off"}}
admin: {listen: "127.0.0.1:0"}
data: %q
store: {disk: [{path: %q, bytes: 64MiB}]}
origins: {o: {url: %q}}
hosts: [{names: ["*"], origin: o, cache: {key: %s}}]
`, r.dataDir, filepath.Join(r.dataDir, "cache"), r.origin, key)
	if err := os.WriteFile(r.configFile, []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
	cfg, err := config.Load(r.configFile)
	if err != nil {
		r.t.Fatal(err)
	}
	return cfg
}

func (r *keyRulesNode) start(key string) {
	r.t.Helper()
	cfg := r.write(key)
	r.n = &node{logLevel: new(slog.LevelVar), log: slog.New(slog.DiscardHandler)}
	ctx, cancel := context.WithCancel(r.t.Context())
	done := make(chan error, 1)
	go func() { done <- r.n.serve(ctx, cfg, r.configFile, nil) }()
	stopped := false
	r.stop = func() {
		if stopped {
			return
		}
		stopped = true
		// Objects that are not yet on disk would not survive the restart.
		r.waitFor("what is stored is on disk", func() bool {
			return r.n.state.currentPhase() != phaseServing || r.n.store.Stats().CopiesPending == 0
		})
		cancel()
		if err := <-done; err != nil {
			r.t.Error(err)
		}
	}
	r.t.Cleanup(r.stop)
	r.waitFor("it serves", func() bool { return r.n.state.currentPhase() == phaseServing })
}

func (r *keyRulesNode) reload(key string) {
	r.t.Helper()
	r.write(key)
	if err := r.n.reload(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
}

func (r *keyRulesNode) waitFor(what string, ok func() bool) {
	r.t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.After(30 * time.Second); !ok(); {
		select {
		case <-tick.C:
		case <-deadline:
			r.t.Fatalf("%s: not in time", what)
		}
	}
}

// get requests target from a.test, and reports whether the request reached the origin.
func (r *keyRulesNode) get(target string) (fetched bool) {
	r.t.Helper()
	addresses, _ := r.n.server.Addresses()
	req, err := http.NewRequest("GET", "http://"+addresses[0]+target, nil)
	if err != nil {
		r.t.Fatal(err)
	}
	req.Host = "a.test"
	before := r.originRequests.Load()
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		r.t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != 200 {
		r.t.Fatal(resp.Status, err)
	}
	return r.originRequests.Load() != before
}

func (r *keyRulesNode) purge(target string) {
	r.t.Helper()
	var response any
	newAdminClient(r.t, r.n, r.dataDir).call("POST", "/v1/purges", fmt.Sprintf(`{"urls":["http://a.test%s"]}`, target), "", 202, &response)
}

const keyAllParameters, keyWithoutUTM = `{}`, `{query: {deny: [utm_*]}}`

// Changing the key rules and changing them back, by reload or restart, does not bring back objects that
// were purged in between. A change of the query rules invalidates only objects with a query in their
// key.
func TestKeyRulesChange(t *testing.T) {
	r := newKeyRulesNode(t)
	r.start(keyWithoutUTM)
	for _, target := range []string{"/a?utm_source=x", "/b?utm_source=x", "/c?utm_source=x", "/d?id=1", "/e?id=1"} {
		if !r.get(target) {
			t.Fatal("it cannot be stored")
		}
	}
	r.reload(keyAllParameters)
	r.purge("/a?utm_source=x")
	if !r.get("/d?id=1") {
		t.Error("what has a query in its key is used under other rules")
	}
	r.reload(keyWithoutUTM)
	if !r.get("/a?utm_source=x") {
		t.Error("a reload brought back what was purged")
	}
	r.reload(keyWithoutUTM)
	r.get("/d?id=1")
	r.stop()
	r.start(keyWithoutUTM)
	if r.get("/d?id=1") {
		t.Error("the same rules again took something")
	}
	r.stop()
	r.start(keyAllParameters)
	r.purge("/b?utm_source=x")
	r.stop()
	r.start(keyWithoutUTM)
	if !r.get("/b") || !r.get("/e?id=1") {
		t.Error("a restart brought back what was purged")
	}
	if r.get("/c?utm_source=y") {
		t.Error("what nobody purged is gone")
	}
	r.reload(`{host: false}`)
	if !r.get("/c") {
		t.Error("what one host had for itself is shared")
	}
	r.reload(keyAllParameters)
	if !r.get("/c") {
		t.Error("what was stored before hosts shared is used")
	}
}

// If the file is missing or damaged, the rules of the stored objects are unknown, so none of them is
// served. A file with a newer version makes the start fail.
func TestLostKeyRulesInvalidateCache(t *testing.T) {
	r := newKeyRulesNode(t)
	r.start(keyWithoutUTM)
	r.get("/a")
	file := filepath.Join(r.dataDir, datadir.KeyRulesFile)
	for _, text := range []string{"", "{", `{"version":1`} {
		r.stop()
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		if text != "" {
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		r.start(keyWithoutUTM)
		if !r.get("/a") {
			t.Errorf("%q: what was stored before is used", text)
		}
	}
	r.stop()
	r.start(keyWithoutUTM)
	if r.get("/a") {
		t.Error("the next start forgets all the same")
	}
	r.stop()
	if err := os.WriteFile(file, []byte(`{"version":2}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := (&node{logLevel: new(slog.LevelVar), log: slog.New(slog.DiscardHandler)}).serve(t.Context(), r.write(keyWithoutUTM), r.configFile, nil); err == nil {
		t.Error("a newer version was read")
	}
}

// No flipped bit prevents the start, or passes for other rules.
func TestFlippedBitInKeyRules(t *testing.T) {
	r := newKeyRulesNode(t)
	r.start(keyWithoutUTM)
	r.stop()
	file, hosts := filepath.Join(r.dataDir, datadir.KeyRulesFile), r.write(keyWithoutUTM).Hosts
	intact, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	load := func(text []byte) route.KeyRules {
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		k, err := datadir.OpenKeyRules(r.dataDir, r.n.purges, hosts, 1)
		if err != nil {
			t.Fatalf("%s: %v, want a start", text, err)
		}
		return k.Rules()
	}
	want := load(intact)
	if want == nil {
		t.Fatalf("%s was not accepted", intact)
	}
	for bit := range 8 * len(intact) {
		text := slices.Clone(intact)
		text[bit/8] ^= 1 << (bit % 8)
		if got := load(text); got != nil && !reflect.DeepEqual(got, want) {
			t.Errorf("%s: rules %+v, want them unknown or unchanged", text, got)
		}
	}
}

// The first release's file is read once and then removed. Objects stay cached if it lists only the
// current rules. If it also lists other query rules, objects with a query are fetched again.
func TestLegacyKeyRules(t *testing.T) {
	const deny = `[{"Names":["*"],"Host":null,"Allow":null,"Deny":["utm_*"],"Sort":null}]`
	for _, tt := range []struct {
		name, rules    string
		plain, queried bool // whether each URL is fetched from the origin again
	}{
		{"the same rules", deny, false, false},
		{"others before", "null," + deny, false, true},
		{"others now", deny + ",null", false, true},
		{"damaged", "{", true, true},
	} {
		r := newKeyRulesNode(t)
		r.start(keyWithoutUTM)
		r.get("/a")
		r.get("/b?id=1")
		log := r.n.purges.Incarnation()
		r.stop()
		if err := os.Remove(filepath.Join(r.dataDir, datadir.KeyRulesFile)); err != nil {
			t.Fatal(err)
		}
		legacy := filepath.Join(r.dataDir, datadir.LegacyKeyRulesFile)
		if err := os.WriteFile(legacy, fmt.Appendf(nil, `{"version":1,"log":"%s","rules":[%s]}`, log, tt.rules), 0o600); err != nil {
			t.Fatal(err)
		}
		r.start(keyWithoutUTM)
		if plain, queried := r.get("/a"), r.get("/b?id=1"); plain != tt.plain || queried != tt.queried {
			t.Errorf("%s: asked again: %v and %v, want %v and %v", tt.name, plain, queried, tt.plain, tt.queried)
		}
		if _, err := os.Stat(legacy); err == nil {
			t.Errorf("%s: the file is still there", tt.name)
		}
		r.stop()
	}
}
