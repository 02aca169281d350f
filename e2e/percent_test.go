package e2e

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
)

// versionsByClient returns the version of the script that each of 200 clients gets from a node.
func versionsByClient(t *testing.T, n *clusterNode, protocol string) (versions []string) {
	t.Helper()
	c := newClient(t, n.node, protocol)
	for i := range 200 {
		req := c.request(t, "GET", "/sdk/v2/sdk.js", nil)
		req.Host = "a.test"
		req.Header.Set("X-Forwarded-For", fmt.Sprint("198.51.100.", i))
		req.Header.Set("X-Forwarded-Proto", "https")
		versions = append(versions, c.do(t, req).body)
	}
	return versions
}

func TestGradualReleaseByPercent(t *testing.T) {
	t.Parallel()
	const stable, canary = "/sdk/v2/sdk.js", "/sdk/v2-canary/sdk.js"
	c := startSharingWith(t, `https: ["{https}"], forwarded: {trust: [127.0.0.1]}`,
		`, rules: [{when: {path: [/sdk/v2/*], percent: 5}, rewrite: {to: "/sdk/v2-canary/{1}"}}]`, "ams", "ams", "fra")
	c.versions.get(stable).Store(1)
	c.versions.get(canary).Store(2)
	first := versionsByClient(t, c.nodes[0], "h1")
	if got := slices.Compact(slices.Sorted(slices.Values(first))); !slices.Equal(got, []string{"1", "2"}) {
		t.Fatalf("the clients got the versions %q, want 1 and 2", got)
	}
	wantEverywhere := func(when string, want []string) {
		t.Helper()
		for _, n := range c.nodes {
			for _, protocol := range protocols {
				if got := versionsByClient(t, n, protocol); !slices.Equal(got, want) {
					t.Errorf("%s, %s over %s serves %v, want %v", when, n.name, protocol, got, want)
				}
			}
		}
	}
	wantEverywhere("at first", first)
	if a, b := c.fetches.get(stable).Load(), c.fetches.get(canary).Load(); a != 1 || b != 1 {
		t.Errorf("the versions were fetched %d and %d times, want once each", a, b)
	}

	away := c.nodes[1]
	stop := func() {
		away.signal(t, syscall.SIGTERM)
		away.wait(t)
	}
	stop()
	away.start(t)
	wantEverywhere("after a restart", first)

	stop()
	c.versions.get(stable).Store(3)
	c.versions.get(canary).Store(3)
	eventually(t, "the running nodes have the purge", func() bool {
		r, _ := c.nodes[0].purgeAndWait(t, `{"prefixes": ["a.test/sdk/v2"]}`, "1s")
		return r.stateOf("n0") == "applied" && r.stateOf("n2") == "applied"
	})
	away.start(t)
	wantEverywhere("after the purge", slices.Repeat([]string{"3"}, len(first)))
}
