package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"syscall"
	"testing"
)

// The steps of "Take a PoP down for maintenance", and what CI sees meanwhile.
func TestPoPInMaintenance(t *testing.T) {
	t.Parallel()
	finish := make(chan struct{})
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		io.WriteString(w, "installer")
		if r.URL.Path == "/slow.exe" {
			w.(http.Flusher).Flush()
			select {
			case <-finish:
			case <-r.Context().Done():
			}
		}
	}))
	t.Cleanup(origin.Close)
	seed := freeAddress(t)
	startPoP := func(site, cluster string) *node {
		n, _ := startConfigured(t, fmt.Sprintf(`
node: %s-1
data: "{data}"
server: {http: ["{http}"], https: []}
admin: {listen: "{admin}"}
cluster: {site: %[1]s, %s, secrets: [0123456789abcdef0123456789abcdef]}
origins: {o: {url: %q}}
hosts: [{names: ["*"], origin: o}]`, site, cluster, origin.URL))
		return n
	}
	fra := startPoP("fra", fmt.Sprintf("listen: %q", seed))
	sin := startPoP("sin", fmt.Sprintf("listen: %q, seeds: [%q]", freeAddress(t), seed))
	awaitSin := func(state, openRequests string) {
		row := regexp.MustCompile(`(?m)^sin-1 +sin +` + state + `( +\S+){3} +` + openRequests + `( |$)`)
		eventually(t, "edge nodes shows "+row.String(), func() bool { return row.MatchString(fra.runScript(t, 0, "edge nodes")) })
	}
	awaitSin("alive +serving", "0")

	download := must(http.Get("http://" + sin.http + "/slow.exe"))
	defer download.Body.Close()
	fra.runScript(t, 0, "edge nodes out sin")
	sin.runScript(t, 0, "edge drain")
	awaitSin("alive +draining", "1")
	close(finish)
	if body, err := io.ReadAll(download.Body); string(body) != "installer" || err != nil {
		t.Errorf("the download: got %q and %v, want the whole file", body, err)
	}
	awaitSin("alive +draining", "0")
	sin.signal(t, syscall.SIGTERM)
	sin.wait(t)
	awaitSin(`left +\S+`, "-")

	const preload = "edge preload http://www.example.com/setup.exe"
	const stopped = "stopped in sin: no node of this PoP is available"
	wantAll(t, fra.runScript(t, 1, preload+" --admin "+sin.admin+","+fra.admin), "cannot reach a node", `fra +1 of 1`, stopped)
	wantAll(t, fra.runScript(t, 1, preload+" --site sin"), stopped)
	fra.runScript(t, 0, preload+" --site fra")
	fra.runScript(t, 0, "edge nodes gone sin-1")
	fra.runScript(t, 0, preload)
}
