package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	network "edgecdn/e2e/relay"
)

// member is a cluster node that listens on its own local address.
type member struct {
	*node
	name, file string
}

const memberConfig = `node: {name}
data: "{data}"
server: {http: ["{http}"], https: []}
admin: {listen: "{admin}"}
cluster:
  listen: "{listen}"
  advertise: "{advertise}"
  preset: local
  label: {label}
  site: {name}
  seeds: [{seeds}]
  secret_file: "{secrets}"
origins: {o: {url: "http://127.0.0.1:1"}}
hosts: [{names: ["*"], origin: o}]
`

// startMembers starts a node at each host:port address, with the first as the seed. If change is not
// nil, it can edit each node's template values.
func startMembers(t *testing.T, addresses []string, change func(i int, values map[string]string)) []*member {
	t.Helper()
	var all []*member
	for i, address := range addresses {
		m := &member{node: newNode(t), name: string(rune('a' + i))}
		m.file = filepath.Join(m.dataDir, "edge.yaml")
		values := map[string]string{"name": m.name, "listen": address, "advertise": address, "label": "edge", "seeds": fmt.Sprintf("%q", addresses[0])}
		secret := "the secret of all nodes"
		values["secret"] = secret
		if change != nil {
			change(i, values)
		}
		values["secrets"] = m.secretsFile()
		writeFile(t, m.secretsFile(), values["secret"]+"\n")
		text := memberConfig
		for key, value := range values {
			text = strings.ReplaceAll(text, "{"+key+"}", value)
		}
		writeFile(t, m.file, m.expandPlaceholders(text))
		m.args = []string{"serve", "--config", m.file}
		m.start(t)
		all = append(all, m)
	}
	return all
}

func (m *member) secretsFile() string { return filepath.Join(m.dataDir, "secrets") }

// peerStatus returns the status of the named node as n sees it, and whether their stream is connected.
func (n *node) peerStatus(t *testing.T, name string) (status string, stream bool) {
	t.Helper()
	var list struct {
		Nodes []struct {
			Name, Status string
			Stream       bool
		}
	}
	out, _, code := run(t, filepath.Join(binDir, "edge"), "nodes", "--data", n.dataDir, "--json")
	if code != 0 || json.Unmarshal([]byte(out), &list) != nil {
		return "", false
	}
	for _, peer := range list.Nodes {
		if peer.Name == name {
			return peer.Status, peer.Stream
		}
	}
	return "", false
}

func allConnected(t *testing.T, all ...*member) bool {
	t.Helper()
	for _, m := range all {
		for _, other := range all {
			if status, stream := m.peerStatus(t, other.name); status != "alive" || !stream {
				return false
			}
		}
	}
	return true
}

// awaitServing waits until the node serves, and returns its cluster address. A restarted node is fenced
// until it has compared its purge logs with its peers.
func (m *member) awaitServing(t *testing.T) (address string) {
	t.Helper()
	eventually(t, m.name+" serves", func() bool {
		status, _, code := run(t, m.program, "status", "--data", m.dataDir) // fails while it rejoins
		_, rest, serves := strings.Cut(status, "serving at ")
		address, _, _ = strings.Cut(rest, ",")
		return serves && code == 0
	})
	return address
}

// freeAddresses returns a host:port address for each host, with a port from freeAddress.
func freeAddresses(t *testing.T, hosts ...string) (addresses []string) {
	t.Helper()
	for _, host := range hosts {
		at := freeAddress(t)
		addresses = append(addresses, host+at[strings.LastIndexByte(at, ':'):])
	}
	return addresses
}

// Real nodes find each other, detect a killed node, replicate operator commands, rotate their secret
// without losing a member, and survive a rolling restart. Nodes with another secret or another label
// are refused and logged.
func TestClusterOfRealNodes(t *testing.T) {
	full(t)
	all := startMembers(t, freeAddresses(t, "127.0.0.1", "127.0.0.1", "127.0.0.1"), nil)
	a, b, c := all[0], all[1], all[2]
	eventually(t, "all know all", func() bool { return allConnected(t, all...) })

	eventually(t, "edge nodes says so", func() bool { // a node that stalls briefly is shown as suspect
		out := edge(t, "nodes", "--data", b.dataDir)
		return strings.Contains(out, "this node") && strings.Count(out, "alive") == 3
	})
	eventually(t, "edge status says so", func() bool {
		status, _, code := run(t, b.program, "status", "--data", b.dataDir)
		return code == 0 && strings.Contains(status, "3 of 3 nodes alive")
	})
	edge(t, "nodes", "out", "a", "--data", b.dataDir)
	eventually(t, "c knows that a is out", func() bool {
		return strings.Contains(edge(t, "nodes", "--data", c.dataDir), ", out") || strings.Contains(edge(t, "nodes", "--data", c.dataDir), " out")
	})
	edge(t, "drain", "--data", b.dataDir)
	eventually(t, "a sees b drain", func() bool { return strings.Contains(edge(t, "nodes", "--data", a.dataDir), "draining") })
	edge(t, "undrain", "--data", b.dataDir)

	for _, secrets := range []string{"the secret of all nodes\nthe secret that comes next\n", "the secret that comes next\nthe secret of all nodes\n", "the secret that comes next\n"} {
		for _, m := range all {
			writeFile(t, m.secretsFile(), secrets)
			edge(t, "reload", "--data", m.dataDir)
		}
	}
	eventually(t, "all know all by the new secret", func() bool { return allConnected(t, all...) })

	c.kill()
	began := time.Now()
	eventually(t, "a and b miss c", func() bool {
		atA, _ := a.peerStatus(t, "c")
		atB, _ := b.peerStatus(t, "c")
		return (atA == "suspect" || atA == "dead") && (atB == "suspect" || atB == "dead")
	})
	t.Logf("a kill was noticed after %v", time.Since(began).Round(time.Millisecond))
	c.start(t)
	eventually(t, "c is back", func() bool { return allConnected(t, all...) })

	for _, m := range all { // rolling restart
		m.signal(t, os.Interrupt)
		m.wait(t)
		m.start(t)
		eventually(t, m.name+" is back", func() bool { return allConnected(t, all...) })
	}

	b.awaitServing(t)
	c.awaitServing(t)
	seed := a.awaitServing(t)
	startMembers(t, freeAddresses(t, "127.0.0.1"), func(_ int, v map[string]string) {
		v["name"], v["seeds"] = "stranger", fmt.Sprintf("%q", seed)
	})
	startMembers(t, freeAddresses(t, "127.0.0.1"), func(_ int, v map[string]string) {
		v["name"], v["seeds"], v["label"], v["secret"] = "staging", fmt.Sprintf("%q", seed), "staging", "the secret that comes next"
	})
	eventually(t, "the log names who stays out", func() bool {
		text := a.output.String()
		return strings.Contains(text, "refused a node with another secret") && strings.Contains(text, "refused a node of another cluster")
	})
	if status, _ := a.peerStatus(t, "stranger"); status != "" {
		t.Errorf("a stranger is %s", status)
	}
	if status, _ := a.peerStatus(t, "staging"); status != "" {
		t.Errorf("a node of another cluster is %s", status)
	}
}

// A secret that is removed from the nodes is no longer accepted. A node that has only that secret loses
// its streams and its gossip, and cannot join again after a restart.
func TestRemovedSecretExcludesNode(t *testing.T) {
	full(t) // nodes retry dead peers only every 15 to 60 seconds
	const old, next = "the secret of all nodes", "the secret that comes next"
	all := startMembers(t, freeAddresses(t, "127.0.0.1", "127.0.0.1", "127.0.0.1"), nil)
	a, b, excluded := all[0], all[1], all[2]
	eventually(t, "all know all", func() bool { return allConnected(t, all...) })
	for _, secrets := range []string{old + "\n" + next, next + "\n" + old, next} {
		for _, m := range []*member{a, b} { // the third node was overlooked, or is an attacker's
			writeFile(t, m.secretsFile(), secrets+"\n")
			edge(t, "reload", "--data", m.dataDir)
		}
		if strings.HasPrefix(secrets, old) { // the third lacks the new secret, but stays connected
			eventually(t, "all go on with the first", func() bool { return allConnected(t, all...) })
		}
	}
	eventually(t, "its streams have ended, on both sides", func() bool {
		for _, m := range []*member{a, b} {
			_, there := m.peerStatus(t, excluded.name)
			_, here := excluded.peerStatus(t, m.name)
			if there || here {
				return false
			}
		}
		return true
	})
	eventuallyWithin(t, 2*waitTimeout, "gossip gives it up, and it them", func() bool {
		there, _ := a.peerStatus(t, excluded.name)
		here, _ := excluded.peerStatus(t, a.name)
		return there == "dead" && here == "dead"
	})
	eventuallyWithin(t, 2*waitTimeout, "the log names who tried to join", func() bool {
		return strings.Contains(a.output.String(), "refused a node with another secret") || strings.Contains(b.output.String(), "refused a node with another secret")
	})
	// Commands on the excluded node do not reach the cluster, while the other nodes still exchange
	// theirs.
	edge(t, "nodes", "out", "b", "--data", excluded.dataDir)
	edge(t, "nodes", "out", "a", "--data", b.dataDir)
	eventually(t, "a hears b", func() bool { return strings.Contains(edge(t, "nodes", "--data", a.dataDir), "out") })
	if text := edge(t, "nodes", "--data", a.dataDir); strings.Count(text, "out") != 1 {
		t.Errorf("a has heard of another:\n%s", text)
	}
	eventually(t, "the others have not lost each other", func() bool { return allConnected(t, a, b) })
	excluded.signal(t, os.Interrupt)
	excluded.wait(t)
	excluded.start(t)
	eventually(t, "it is told that nobody lets it in", func() bool {
		return strings.Contains(excluded.output.String(), "cannot join the cluster")
	})
	if status, stream := a.peerStatus(t, excluded.name); status != "dead" && status != "left" || stream {
		t.Errorf("it is %s, stream %v", status, stream)
	}
}

func TestClusterOverIPv6(t *testing.T) {
	all := startMembers(t, freeAddresses(t, "[::1]", "[::1]"), nil)
	eventually(t, "both know each other", func() bool { return allConnected(t, all...) })
}

// On a network with delay and loss, nodes reconnect by themselves after a partition that lasted long
// enough for gossip to declare them dead.
func TestClusterOnFaultyNetwork(t *testing.T) {
	full(t)
	addresses := freeAddresses(t, "127.0.0.1", "127.0.0.1", "127.0.0.1")
	var relays []*network.Relay
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{}, len(addresses))
	for i, address := range addresses {
		r, err := network.Listen("127.0.0.1:0", address, network.Conditions{Seed: uint64(i), Delay: 20 * time.Millisecond, Loss: 0.01})
		if err != nil {
			t.Fatal(err)
		}
		relays = append(relays, r)
		go func() { r.Run(ctx); ended <- struct{}{} }()
	}
	t.Cleanup(func() {
		cancel()
		for range relays {
			<-ended
		}
	})
	all := startMembers(t, addresses, func(i int, v map[string]string) {
		v["advertise"] = relays[i].Address()
		v["seeds"] = fmt.Sprintf("%q", relays[0].Address())
	})
	a, c := all[0], all[2]
	eventually(t, "all know all", func() bool { return allConnected(t, all...) })

	relays[2].Partition() // c is unreachable, but its outgoing connections still work
	relays[0].Partition()
	relays[1].Partition()
	eventually(t, "a and c have given each other up", func() bool {
		atA, _ := a.peerStatus(t, "c")
		atC, _ := c.peerStatus(t, "a")
		return atA == "dead" && atC == "dead"
	})
	for _, r := range relays {
		r.Heal()
	}
	eventuallyWithin(t, 90*time.Second, "all know all again", func() bool { return allConnected(t, all...) })
}
