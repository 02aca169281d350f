package e2e

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const installedFile = "/etc/edge/edge.yaml"

// copiedCluster is three machines without Ansible. The operator edits the files of the first.
type copiedCluster struct {
	nodes []*manual // they share the command blocks
}

// testTasks builds the cluster of docs/guides/pull-zone.md, and changes it as docs/guides/tasks.md says.
// The sites have no TLS, and no certificate is ordered.
func (m *manual) testTasks(t *testing.T) {
	c := m.bootCopiedCluster(t)
	first := c.nodes[0]
	seeds := "--shape cluster --seed 192.0.2.1 --seed 192.0.2.2 --seed 192.0.2.3 --dir"
	first.runBlock(t, "pull-zone.md", "--folder /media", "/", "https:", "http:", "--dir", seeds)
	c.edit(t, "drain_delay: 25s", "drain_delay: 0s")
	c.edit(t, "10GiB", "256MiB")
	first.runBlock(t, "pull-zone.md", "rsync", "/")
	for _, n := range c.nodes {
		n.run(t, "/", "systemctl restart edge")
	}
	c.awaitAll(t, "edge nodes", `(?s)cdn1.*alive +serving.*cdn2.*alive +serving.*cdn3.*alive +serving`)

	t.Run("another site", c.testAnotherSite)
	t.Run("domain and TTL", c.testDomainAndTTL)
	t.Run("colleague", c.testColleague)
	t.Run("invalid file", c.testInvalidFile)
	t.Run("own PoP", c.testOwnPoP)
}

func (m *manual) bootCopiedCluster(t *testing.T) *copiedCluster {
	for _, program := range []string{"rsync", "ssh", "sshd", "curl"} {
		findSystemProgram(t, program)
	}
	lan := newLAN(t)
	var listener net.Listener
	var err error
	lan.addMachine(t, "192.0.2.80/24").inNamespace(t, func() { listener, err = net.Listen("tcp", "192.0.2.80:80") })
	noError(t, err)
	sites := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=9000")
		fmt.Fprint(w, "file of ", r.Host)
	})}
	go sites.Serve(listener)
	t.Cleanup(func() { sites.Close() })

	key := filepath.Join(t.TempDir(), "key")
	mustRun(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
	c := new(copiedCluster)
	for i := 1; i <= 3; i++ {
		n := &manual{blocks: m.blocks, machine: boot(t, lan.addMachine(t, fmt.Sprintf("192.0.2.%d/24", i)))}
		for name, source := range map[string]string{
			"/usr/local/bin/edge":              filepath.Join(binDir, "edge"),
			"/etc/systemd/system/edge.service": "../deploy/systemd/edge.service",
			"/etc/sysusers.d/edge.conf":        "../deploy/systemd/edge.sysusers",
			"/run/test/key":                    key,
			"/run/test/key.pub":                key + ".pub",
		} {
			n.writeFile(t, name, readText(t, source))
		}
		n.writeFile(t, "/etc/hosts", "192.0.2.80 www.example.com shop.example.org\n"+
			"127.0.0.1 localhost cdn.example.com cdn.example.org static.customer.example\n")
		n.writeFile(t, "/etc/ssh/ssh_config", "IdentityFile /run/test/key\nBatchMode yes\n"+
			"StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel error\n")
		n.run(t, "/", forgetHostSSH+fmt.Sprintf(`hostname cdn%d.example.net
chmod 755 /usr/local/bin/edge; chmod 600 /run/test/key
systemd-sysusers; systemctl daemon-reload
systemd-run /usr/sbin/sshd -D -f /dev/null -h /run/test/key \
	-oAuthorizedKeysFile=/run/test/key.pub -oStrictModes=no`, i))
		c.nodes = append(c.nodes, n)
	}
	c.nodes[0].machine.awaitSSH(t, "192.0.2.2", "192.0.2.3")
	return c
}

func (c *copiedCluster) text(t *testing.T) string {
	return readText(t, c.nodes[0].machine.path(installedFile))
}

// edit replaces the first occurrence of old in the first node's file.
func (c *copiedCluster) edit(t *testing.T, old, replacement string) {
	t.Helper()
	text := c.text(t)
	if !strings.Contains(text, old) {
		t.Fatalf("want %q in:\n%s", old, text)
	}
	c.nodes[0].writeFile(t, installedFile, strings.Replace(text, old, replacement, 1))
}

// run applies the first node's files to all nodes.
func (c *copiedCluster) run(t *testing.T) {
	t.Helper()
	out := c.nodes[0].runBlock(t, "tasks.md", "rsync", "/")
	if strings.Contains(out, "FAILED") {
		t.Fatalf("want a reload on each node:\n%s", out)
	}
}

// awaitAll waits until a command's output matches a pattern on each node.
func (c *copiedCluster) awaitAll(t *testing.T, command, pattern string) {
	t.Helper()
	for i, n := range c.nodes {
		eventually(t, fmt.Sprintf("%q on node %d prints %q", command, i+1, pattern), func() bool {
			out, _ := n.machine.command("/", command).CombinedOutput()
			return regexp.MustCompile(pattern).Match(out)
		})
	}
}

func (c *copiedCluster) testAnotherSite(t *testing.T) {
	first := c.nodes[0]
	command := strings.ReplaceAll(first.take(t, "pull-zone.md", "--folder /static"), "https:", "http:")
	printed, err := first.machine.command("/", command).CombinedOutput()
	_, entries, found := strings.Cut(string(printed), "\norigins:\n")
	if err == nil || !found {
		t.Fatalf("got %v, want a refusal with the new entries:\n%s", err, printed)
	}
	origin, host, _ := strings.Cut(entries, "hosts:\n")
	kept := c.text(t)
	c.edit(t, "\norigins:\n", "\norigins:\n"+origin)
	c.nodes[0].writeFile(t, ">>"+installedFile, host)
	c.run(t)
	c.awaitAll(t, "curl -s http://cdn.example.org/static/app.css", "^file of shop.example.org$")
	c.awaitAll(t, "curl -s http://cdn.example.com/assets/app.css", "^file of www.example.com$")

	first.writeFile(t, installedFile, kept) // removes the site
	c.run(t)
	c.awaitAll(t, "curl -so /dev/null -w '%{http_code}' http://cdn.example.org/static/app.css", "^4..$")
}

// The customer's name shows the TTL, and the purges name only the first one.
func (c *copiedCluster) testDomainAndTTL(t *testing.T) {
	const get = "edge get --repeat 2 http://static.customer.example/assets/app.css"
	const purge = "edge purge --host cdn.example.com --wait"
	c.edit(t, `names: ["cdn.example.com"]`, `names: ["cdn.example.com", static.customer.example]`)
	c.run(t)
	c.awaitAll(t, get, `hit; ttl=[89]\d\d\d\b`)

	kept := c.text(t)
	route := "    routes: [{path: /assets/*, cache: {freshness: [{lifetime: 1h, force: true}]}}]\n"
	c.edit(t, "    origin: web\n", "    origin: web\n"+route)
	c.run(t)
	c.nodes[0].run(t, "/", purge)
	c.awaitAll(t, get, `hit; ttl=3\d\d\d\b`)

	c.nodes[0].writeFile(t, installedFile, kept)
	c.run(t)
	c.nodes[0].run(t, "/", purge)
	c.awaitAll(t, get, `hit; ttl=[89]\d\d\d\b`)
}

func (c *copiedCluster) testColleague(t *testing.T) {
	printed := c.nodes[0].run(t, "/", "edge token new alice --scope read,requests")
	found := regexp.MustCompile(`(?s)token: (\S+).*?(  tokens:\n.*?\n)\n`).FindStringSubmatch(printed)
	c.edit(t, "  tokens:\n", found[2])
	c.run(t)
	c.awaitAll(t, "EDGE_TOKEN="+found[1]+" edge logs", "/assets/app.css")
	c.awaitAll(t, "EDGE_TOKEN="+found[1]+" edge purge --host cdn.example.com", `scope`)
}

// A file that is copied although it is invalid would keep every node from starting.
func (c *copiedCluster) testInvalidFile(t *testing.T) {
	first := c.nodes[0]
	c.edit(t, "\nhosts:", "\nhots:")
	out, _ := first.machine.command("/", first.take(t, "tasks.md", "rsync")).CombinedOutput()
	wantAll(t, string(out), "hots: unknown key")
	c.nodes[1].run(t, "/", "edge check")
	c.edit(t, "\nhots:", "\nhosts:")
}

func (c *copiedCluster) testOwnPoP(t *testing.T) {
	for i, pop := range []string{"fra", "iad", "sin"} {
		address := fmt.Sprint("192.0.2.", i+1)
		c.nodes[i].runBlock(t, "tasks.md", "EnvironmentFile", "/", "POP=fra", "POP="+pop, "192.0.2.1", address)
	}
	c.edit(t, `  site: "home"`+"\n", strings.TrimPrefix(yamlFromGuide(t, "tasks.md", "${POP}"), "cluster:\n"))
	c.run(t)
	c.awaitAll(t, "edge nodes", `(?s)cdn1 +fra.*cdn2 +iad.*cdn3 +sin`)
	wantAll(t, c.nodes[2].runBlock(t, "tasks.md", "edge check", "/"), "node: cdn3", "site: sin", `public:\W+192.0.2.3`)
}
