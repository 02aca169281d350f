package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

// A member loses all of its network but the cluster's port. It leaves the others' answers, and only it is blamed.
func TestLostUplink(t *testing.T) {
	full(t)
	requireProgram(t, "iptables")
	const fra, iad, nrt = 0, 1, 2
	p := startSites(t, true)
	home := [3]string{"10.1.0.10", "10.2.0.10", "10.3.0.10"}
	p.awaitAnswers(t, "each client is sent to its site", home)
	p.awaitChecksOfAndBy(t, iad)
	givesOutIAD := func(site int) bool {
		found, err := p.resolve(t, iad, site, dns.TypeA)
		return err != nil || len(found) == 0 || slices.Contains(found, home[iad])
	}

	for _, rule := range []string{"tcp --dport", "tcp --sport", "udp --dport"} {
		p.iptables(t, iad, "--append INPUT --protocol "+rule+" 7946 --jump ACCEPT")
	}
	p.iptables(t, iad, "--append INPUT --in-interface eth0 --jump DROP")
	eventuallyWithin(t, 2*waitTimeout, "iad leaves the answers", func() bool {
		return !givesOutIAD(fra) && !givesOutIAD(nrt)
	})
	eventually(t, "edge status blames iad alone", func() bool {
		status := p.runEdge(t, fra, "status")
		return strings.Contains(status, "node iad-1 cannot reach most other nodes") &&
			strings.Contains(status, "edge nodes out iad-1") && strings.Count(status, "edge nodes out") == 1
	})
	const reason = "this name server cannot reach its public address 10.2.0.10:80"
	wantAll(t, p.runEdge(t, fra, "nodes"), "iad-1 .* not in DNS answers: "+reason)
	wantAll(t, p.runEdge(t, fra, "locate", "10.2.0.100"), "node iad-1: not in answers: "+reason)

	file := filepath.Join(p.dirs[fra], "edge.yaml")
	writeFile(t, file+".new", strings.Replace(readText(t, file), "\ndns:\n", "\ndns:\n  probe: {kind: \"off\"}\n", 1))
	if err := os.Rename(file+".new", file); err != nil {
		t.Fatal(err)
	}
	eventually(t, "iad returns where the check is off", func() bool { return givesOutIAD(fra) })

	p.iptables(t, iad, "--flush")
	p.awaitAnswers(t, "iad returns everywhere after the repair", home)
	eventually(t, "the problems end", func() bool {
		return !strings.Contains(p.runEdge(t, fra, "status"), "public address")
	})

	for _, site := range siteNames {
		p.runEdge(t, fra, "nodes", "out", site)
	}
	eventually(t, "edge status reports a name without nodes", func() bool {
		return strings.Contains(p.runEdge(t, fra, "status"), "DNS has no address for www.cdn.example")
	})
}

// iptables runs iptables on the server of a site.
func (p *dnsSites) iptables(t *testing.T, site int, arguments string) string {
	t.Helper()
	command := "netns exec " + p.servers[site].name + " iptables " + arguments
	out, stderr, code := run(t, "ip", strings.Fields(command)...)
	if code != 0 {
		t.Fatalf("iptables %s: %s", arguments, stderr)
	}
	return out
}

// awaitChecksOfAndBy waits until a site and the others have reached each other's public addresses, because only
// those can be lost. A rule without a target counts the packets that end a check.
func (p *dnsSites) awaitChecksOfAndBy(t *testing.T, site int) {
	t.Helper()
	const endsCheck = "--protocol tcp --dport 80 --tcp-flags FIN,SYN FIN"
	for other := range siteNames {
		if other != site {
			p.iptables(t, site, fmt.Sprintf("--append INPUT --source 10.%d.0.10 %s", other+1, endsCheck))
			p.iptables(t, site, fmt.Sprintf("--append OUTPUT --destination 10.%d.0.10 %s", other+1, endsCheck))
		}
	}
	counted := regexp.MustCompile(`(?m)^ *[1-9]`)
	eventually(t, "the nodes check each other's public addresses", func() bool {
		return len(counted.FindAllString(p.iptables(t, site, "--list --verbose --numeric"), -1)) == 4
	})
}
