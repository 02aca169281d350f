package node

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"edgecdn/admin"
	"edgecdn/cluster"
	"edgecdn/config"
	"edgecdn/dnsgeo"
)

func TestCheckWarnsOfClusterSettings(t *testing.T) {
	const file = `node: n
server: {http: [%q], limits: {drain_delay: 25s}}
cluster: {secrets: [0123456789abcdef0123], %s}
dns: {listen: [":53"], zones: [{name: cdn.example, name_servers: [ns.example.net], dynamic: [{name: www}]}]}
origins: {web: {url: "http://127.0.0.1:1"}}
hosts: [{names: ["*"], origin: web}]
`
	for _, c := range [][3]string{
		{":80", `listen: ":7946", advertise: 10.0.0.5`, "private address 10.0.0.5 of node n"},
		{":80", `listen: "100.64.0.5:7946"`, "private address 100.64.0.5"},
		{":80", `listen: ":7946", advertise: "[fd00::5]:7000"`, "private address fd00::5"},
		{"192.168.0.5:80", `listen: "192.0.2.5:7946"`, "private address 192.168.0.5"},
		{"192.0.2.5:80", `listen: "10.0.0.5:7946"`, ""},
		{":80", `listen: "10.0.0.5:7946", public: [192.0.2.5]`, ""},
		{":80", `listen: "10.0.0.5:7946", public: [10.0.0.5]`, ""},
		{":80", `listen: "10.0.0.5:7946", weight: 0`, ""},
		{":80", `listen: "127.0.0.1:7946", place: {lat: 51.5, lon: 0}`, ""},
		{":80", `listen: "127.0.0.1:7946", place: {lat: 51.5}`, "has no lon"},
		{":80", `listen: "127.0.0.1:7946", place: {lon: 8.7}`, "has no lat"},
	} {
		cfg, err := config.Parse("edge.yaml", fmt.Appendf(nil, file, c[0], c[1]), func(string) (string, bool) { return "", false })
		if err != nil {
			t.Fatal(err)
		}
		warnings, err := CheckDNS(cfg)
		for _, w := range cfg.Warnings() {
			warnings = append(warnings, fmt.Sprint(w))
		}
		if err != nil || len(warnings) != min(len(c[2]), 1) || !strings.Contains(strings.Join(warnings, ""), c[2]) {
			t.Errorf("%s, %s: %q, %v; want %q", c[0], c[1], warnings, err, c[2])
		}
	}
}

func TestPrivateAddressOfAnotherNode(t *testing.T) {
	addresses := []netip.Addr{netip.MustParseAddr("192.0.2.6"), netip.MustParseAddr("10.0.0.6")}
	for public, warns := range map[string]bool{"192.0.2.5": true, "10.0.0.5": false} {
		if got := privateAddressWarning(&cluster.Config{Public: []string{public}}, "other", addresses); strings.Contains(got, "10.0.0.6 of node other") != warns {
			t.Errorf("a name server at %s: %q", public, got)
		}
	}
}

// The dashboard retries a node that is starting, but gives up on one without DNS.
func TestStartingIsNotReportedAsMissingDNS(t *testing.T) {
	n := new(node)
	for _, p := range []phase{phaseStarting, phaseServing} {
		n.state.setPhase(p)
		_, located := n.locate("192.0.2.1", "")
		_, world := n.popsByCountry(t.Context(), "")
		for _, err := range []error{located, world} {
			if err == nil || errors.Is(err, admin.ErrStarting) != (p == phaseStarting) {
				t.Errorf("%s: %v", p, err)
			}
		}
	}
}

func TestEmptyNameProblems(t *testing.T) {
	const detail = "it has no node, or all are out, gone or stopped; see edge nodes, and the name's sites"
	wantProblems(t, emptyNameProblems([]dnsgeo.EmptyName{{Name: "a.test", HasAddress: true}, {Name: "b.test"}}),
		"critical | DNS has no address for b.test | "+detail,
		"warning | DNS answers for a.test come from when_down | "+detail)
}
