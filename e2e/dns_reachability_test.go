package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A name server reports a member whose firewall drops visitors, and keeps it in its answers.
func TestClosedPublicAddressIsOnlyReported(t *testing.T) {
	full(t)
	requireProgram(t, "iptables")
	p := startSites(t, true)
	home := [3]string{"10.1.0.10", "10.2.0.10", "10.3.0.10"}
	p.awaitAnswers(t, "each client is sent to its site", home)
	firewallOfIAD := func(arguments string) string {
		command := "netns exec " + p.servers[1].name + " iptables " + arguments
		out, stderr, code := run(t, "ip", strings.Fields(command)...)
		if code != 0 {
			t.Fatalf("iptables %s: %s", arguments, stderr)
		}
		return out
	}
	isReported := func() bool {
		return strings.Contains(p.runEdge(t, 0, "status"), "edge nodes out iad")
	}

	// Only an address that was reached is reported. A rule without a target counts the packets that end a check.
	const fromFRA = "INPUT --source 10.1.0.10 --protocol tcp --dport 80"
	firewallOfIAD("--append " + fromFRA + " --tcp-flags FIN,SYN FIN")
	counted := regexp.MustCompile(`(?m)^ *[1-9]`)
	eventually(t, "fra checks the public address of iad", func() bool {
		return counted.MatchString(firewallOfIAD("--list INPUT --verbose --numeric"))
	})
	if isReported() {
		t.Fatal("edge status reports an open address, want no such problem")
	}

	firewallOfIAD("--append " + fromFRA + " --jump DROP")
	eventuallyWithin(t, 2*waitTimeout, "edge status reports the closed address", isReported)
	p.awaitAnswers(t, "the clients of iad are still sent there", home)

	file := filepath.Join(p.dirs[0], "edge.yaml")
	writeFile(t, file+".new", strings.Replace(readText(t, file), "\ndns:\n", "\ndns:\n  probe: {kind: \"off\"}\n", 1))
	if err := os.Rename(file+".new", file); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the problem ends when the check is off", func() bool { return !isReported() })
}
