package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"edgecdn/internal/testlevel"
)

// manual holds the command blocks in docs/, and the machine that runs them.
type manual struct {
	blocks  []*docBlock
	machine *bootedMachine
}

// docBlock is one block of commands in a document.
type docBlock struct {
	doc, text string
	tested    bool
}

// shellCommandStart matches text that starts with a shell command.
var shellCommandStart = regexp.MustCompile(`^(\$ |(edge|curl|openssl|chmod|chown|dig|tar|install|docker|kubectl|systemctl|generate-urls) )`)

// readManual collects the command blocks in docs/: fenced sh blocks, and indented blocks that start
// with a command.
func readManual(t *testing.T) *manual {
	t.Helper()
	files, err := filepath.Glob("../docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	m := &manual{}
	for _, file := range files {
		var text strings.Builder
		fence, blank := "", true
		end := func(isShell bool) {
			if text.Len() > 0 && isShell {
				m.blocks = append(m.blocks, &docBlock{doc: filepath.Base(file), text: text.String()})
			}
			text.Reset()
		}
		for line := range strings.Lines(readText(t, file)) {
			indented := strings.HasPrefix(line, "    ")
			switch {
			case fence == "" && strings.HasPrefix(line, "```"):
				fence = strings.TrimSpace(line)
			case strings.HasPrefix(line, "```"):
				transcript := fence == "```console" && (slices.Contains(transcriptPages, file) || slices.Contains(liveTranscriptPages, file)) // other tests run it
				if fence != "```sh" && !transcript && shellCommandStart.MatchString(text.String()) {
					t.Errorf("%s: commands in a block that is not of sh: %s", file, text.String())
				}
				end(fence == "```sh")
				fence = ""
			case fence != "":
				text.WriteString(line)
			case indented && (blank || text.Len() > 0):
				text.WriteString(line[4:])
			default:
				end(shellCommandStart.MatchString(text.String()))
			}
			blank = strings.TrimSpace(line) == ""
		}
		end(shellCommandStart.MatchString(text.String()))
	}
	return m
}

// runBlock runs the block of doc that contains words, in dir on the machine, and returns its output.
// replace has pairs of placeholders and their values.
func (m *manual) runBlock(t *testing.T, doc, words, dir string, replace ...string) string {
	t.Helper()
	text := m.take(t, doc, words)
	if strings.HasPrefix(text, "$ ") {
		var commands strings.Builder
		for line := range strings.Lines(text) {
			if command, ok := strings.CutPrefix(line, "$ "); ok {
				commands.WriteString(command)
			}
		}
		text = commands.String()
	}
	return m.run(t, dir, strings.NewReplacer(replace...).Replace(text))
}

// take returns the one block of doc that contains words, and marks it as covered.
func (m *manual) take(t *testing.T, doc, words string) string {
	t.Helper()
	var found *docBlock
	for _, b := range m.blocks {
		if b.doc == doc && strings.Contains(b.text, words) {
			if found != nil {
				t.Fatalf("%s: two blocks have %q", doc, words)
			}
			found = b
		}
	}
	if found == nil {
		t.Fatalf("%s: no block has %q", doc, words)
	}
	found.tested = true
	return found.text
}

// run runs a script on the machine and returns its output. The script must succeed.
func (m *manual) run(t *testing.T, dir, script string) string {
	t.Helper()
	out, err := m.machine.command(dir, script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%v\n%s", script, err, tail(string(out), 40))
	}
	return string(out)
}

// writeFile writes a file on the machine. If name starts with ">>", it appends to the file.
func (m *manual) writeFile(t *testing.T, name, text string) {
	t.Helper()
	name, appended := strings.CutPrefix(name, ">>")
	if appended {
		text = readText(t, m.machine.path(name)) + text
	}
	if err := os.MkdirAll(filepath.Dir(m.machine.path(name)), 0o755); err != nil {
		t.Fatal(err)
	}
	writeFile(t, m.machine.path(name), text)
}

// yamlFromGuide returns the first YAML block that contains words in a page of docs/guides.
func yamlFromGuide(t *testing.T, doc, words string) string {
	t.Helper()
	for part := range strings.SplitSeq(readText(t, "../docs/guides/"+doc), "\n\n") {
		if text, fenced := strings.CutPrefix(part, "```yaml\n"); fenced && strings.Contains(part, words) {
			return strings.TrimSuffix(text, "```")
		}
		if strings.HasPrefix(part, "    ") && strings.Contains(part, words) {
			return strings.ReplaceAll("\n"+part, "\n    ", "\n") + "\n"
		}
	}
	t.Fatalf("%s has no yaml with %q", doc, words)
	return ""
}

func wantAll(t *testing.T, text string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !regexp.MustCompile(w).MatchString(text) {
			t.Errorf("no %q in:\n%s", w, text)
		}
	}
}

// TestManual runs the commands in docs/ in reading order, on a machine that has only the source and Go.
// It fails for any block that neither it nor another test runs, so the documents show no untested
// command.
func TestManual(t *testing.T) {
	full(t)
	requireProgram(t, "openssl")
	m := readManual(t)
	lan := newLAN(t)
	source := m.makePackages(t)
	m.machine = boot(t, lan.addMachine(t, "10.0.0.5/8"))
	m.provision(t, source, lan.addMachine(t, "10.0.0.9/8"))
	for _, part := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"package", m.installPackage}, {"source", m.installSource}, {"serve", m.testServe}, {"purge", m.testPurge}, {"tokens", m.testTokens}, {"cluster", func(t *testing.T) { m.testCluster(t, lan) }},
		{"dns", m.testDNS}, {"operating", m.testOperatingGuide}, {"upgrade", m.testUpgrade}, {"sockets", m.testSocketActivation},
		{"tasks", m.testTasks},
	} {
		if !t.Run(part.name, part.run) {
			t.Log(m.run(t, "/", "journalctl --no-pager -n 30 -u edge -u dns -u home || true"))
			return
		}
	}
	m.takeBlocksOfOtherTests(t)
	for _, b := range m.blocks {
		if !b.tested {
			t.Errorf("%s: nobody has tried\n%s", b.doc, b.text)
		}
	}
}

// takeBlocksOfOtherTests marks the blocks that are run by other tests in this package or by make
// test-kubernetes. It finds them by searching the test sources for calls of take.
func (m *manual) takeBlocksOfOtherTests(t *testing.T) {
	files := slices.Concat(must(filepath.Glob("*_test.go")), must(filepath.Glob("../deploy/test/kubernetes/*_test.go")))
	call := regexp.MustCompile(`\.take\(\S*t, "([\w-]+\.md)", (.*)`)
	for _, file := range files {
		for _, found := range call.FindAllStringSubmatch(readText(t, file), -1) {
			quoted, _ := strconv.QuotedPrefix(found[2])
			if words, err := strconv.Unquote(quoted); err == nil {
				m.take(t, found[1], words)
			}
		}
	}
}

// cloneDir is the source checkout on the machine.
const cloneDir = operatorDir + "/edge"

// operatorDir is the operator's working directory on the machine.
const operatorDir = "/srv/op"

// provision gives the machine what an operator would already have: the source, an origin, host names
// and a certificate that the system trusts.
func (m *manual) provision(t *testing.T, source string, origin *machine) {
	t.Helper()
	dir := t.TempDir()
	mustRun(t, "sh", "-ec", `mkdir -p "$0"; cp -a "$1/." "$0"`, m.machine.path(cloneDir), source)
	m.writeFile(t, ">>/etc/hosts", "127.0.0.1 www.example.com\n10.0.0.9 origin.example.com\n")
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	mustRun(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-subj", "/CN=test",
		"-addext", "subjectAltName=DNS:origin.example.com,DNS:www.example.com", "-keyout", key, "-out", cert)
	m.writeFile(t, ">>/etc/ssl/certs/ca-certificates.crt", readText(t, cert))
	m.writeFile(t, operatorDir+"/cert.pem", readText(t, cert))
	m.writeFile(t, operatorDir+"/key.pem", readText(t, key))
	origin.start(t, filepath.Join(binDir, "origin"), "--listen", "10.0.0.9:443", "--cert", cert, "--key", key)
	m.writeFile(t, "/usr/local/bin/generate-urls", "#!/bin/sh\nprintf 'https://www.example.com/%d\\n' 1 2 3\n")
	m.run(t, "/", "chmod 755 /usr/local/bin/generate-urls")
}

// makePackages runs the first command of docs/guides/install.md in a copy of the source, and returns
// the copy's directory. It runs on the host, because the booted machine cannot download modules.
// Packages take minutes to build, so below the release level it only copies the source.
func (m *manual) makePackages(t *testing.T) string {
	first, _, _ := strings.Cut(m.take(t, "install.md", "make package"), "\n")
	cmd := exec.Command("sh", "-ec", first)
	cmd.Dir, cmd.Env = copyOfSource(t), compilerEnv("VERSION=v1.2.3")
	if !testlevel.Release() {
		return cmd.Dir
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", first, err, out)
	}
	wantAll(t, mustRun(t, "ls", filepath.Join(cmd.Dir, "dist")), `_amd64\.deb`, `_arm64\.deb`, `\.x86_64\.rpm`, `\.aarch64\.rpm`)
	return cmd.Dir
}

// installPackage installs the .deb, runs its unit under systemd and removes the package again.
func (m *manual) installPackage(t *testing.T) {
	testlevel.RequireRelease(t)
	_, rest, _ := strings.Cut(m.take(t, "install.md", "make package"), "\n")
	wantAll(t, m.run(t, cloneDir, strings.ReplaceAll(rest, "VERSION", "1.2.3")), "(?i)<title>.*edge")

	// The unit must be able to write to the disk and log paths that the page mentions.
	text := strings.NewReplacer("/var/lib/edge/cache", "/srv/edge/one", "#: path: /var/log", "path: /var/log").
		Replace(readText(t, m.machine.path("/etc/edge/edge.yaml")))
	m.writeFile(t, "/etc/edge/edge.yaml", text)
	m.run(t, "/", "install -d -o edge /srv/edge/one; systemctl restart edge; curl -fs http://127.0.0.1/")
	eventually(t, "the node writes to its disk and its log", func() bool {
		return m.machine.command("/", `test -s /var/log/edge/access.log; test -n "$(ls /srv/edge/one)"`).Run() == nil
	})

	m.run(t, "/", "systemctl reload edge")
	m.writeFile(t, ">>/etc/edge/edge.yaml", "no_such_key: 1\n")
	if m.machine.command("/", "systemctl reload edge").Run() == nil {
		t.Error("systemctl reload succeeds with a configuration that is refused")
	}
	m.run(t, "/", "curl -fs http://127.0.0.1/; apt purge -y edge; test ! -e /etc/edge; test ! -e /var/lib/edge; ! systemctl is-active edge")
}

func (m *manual) installSource(t *testing.T) {
	env := strings.Fields(mustRun(t, "go", "env", "GOROOT", "GOCACHE", "GOMODCACHE"))
	withGo := fmt.Sprintf("export PATH=%s/bin:$PATH GOTOOLCHAIN=local GOCACHE=%s GOMODCACHE=%s\n", env[0], env[1], env[2])
	m.run(t, cloneDir, withGo+m.take(t, "install.md", "make install"))
	m.runBlock(t, "install.md", "edge init --dir new", operatorDir)
	// Shorten drain_delay: the later steps stop the node often, and no client here follows DNS.
	m.run(t, "/", "sed -i 's/drain_delay: 25s/drain_delay: 1s/' /etc/edge/edge.yaml; systemctl reload edge")
	wantAll(t, m.run(t, "/", "systemctl is-active edge; edge status"), "^active", "serving")
	wantAll(t, m.runBlock(t, "install.md", "edge get --repeat 2", "/"), "(?s)miss.*hit")
}

// testServe enables TLS by uncommenting the certificate lines that edge init wrote, and adds a
// directory origin.
func (m *manual) testServe(t *testing.T) {
	text := readText(t, m.machine.path("/etc/edge/edge.yaml"))
	for _, line := range []string{"tls:\n", "  certificates:\n", "    - cert: /etc/edge/www.example.com.pem\n", "      key: /etc/edge/www.example.com.key\n"} {
		if !strings.Contains(text, "  #: "+line) {
			t.Fatalf("edge init shows no %q", line)
		}
		text = strings.Replace(text, "  #: "+line, "  "+line, 1)
	}
	text += `    routes:
      - {path: /app.css, origin: files}
      - {path: /logo.svg, purge: true}
`
	text = strings.Replace(text, "\norigins:\n", "\norigins:\n  files: {directory: /srv/www, cache_control: max-age=3600}\n", 1)
	m.writeFile(t, "/srv/www/app.css", "body { margin: 0 }")
	m.run(t, operatorDir, `install -m 600 -o edge key.pem /etc/edge/www.example.com.key
cp cert.pem /etc/edge/www.example.com.pem`)
	m.writeFile(t, "/etc/edge/edge.yaml", text)
	m.run(t, "/", "systemctl reload edge")
	wantAll(t, m.runBlock(t, "production.md", "edge check", "/"), "serving", "(?s)miss.*hit")
	out := m.runBlock(t, "caching.md", "app.css", operatorDir)
	for line := range strings.Lines(out) {
		t.Log(strings.TrimSpace(line))
	}
	wantAll(t, out, `(?m)^cache-status: edge; fwd=uri-miss; ttl=3600; stored\r?$`, `(?m)^cache-status: edge; hit; ttl=3[56]\d\d\r?$`)
	m.run(t, "/", "test -s /srv/op/app.css")
}

// homeDir contains a data directory named "data", like the one that edge serve --origin creates.
const homeDir = operatorDir + "/home"

func (m *manual) testPurge(t *testing.T) {
	m.run(t, "/", "mkdir -p "+homeDir+"/data && cp /etc/edge/admin.token "+homeDir+"/data/")
	wantAll(t, m.runBlock(t, "metrics.md", "/metrics", homeDir), "edge_requests_total")
	wantAll(t, m.runBlock(t, "purge.md", `"urls"`, homeDir), `"id"`)
	wantAll(t, m.runBlock(t, "purge.md", `"groups"`, homeDir), `"id"`, `"soft"`)
	wantAll(t, m.runBlock(t, "purge.md", `"dry_run"`, homeDir), `"kind": "prefix"`)
	wantAll(t, m.runBlock(t, "purge.md", "limit=10", homeDir), "new logo")
	export := "export EDGE_TOKEN=$(cat /etc/edge/admin.token)\n"
	wantAll(t, m.run(t, "/", export+m.take(t, "admin-api.md", "--request-target")), `(?s)"id".*"id"`)
	wantAll(t, m.run(t, "/", export+m.take(t, "admin-api.md", "PURGE -H \"Authorization: Bearer $EDGE_TOKEN\" https")), `"id"`)
	m.runBlock(t, "purge.md", "generate-urls", "/")
}

func (m *manual) testTokens(t *testing.T) {
	out := m.run(t, "/", "edge token new cms --scope purge --host www.example.com --expires 720h")
	_, lines, _ := strings.Cut(out, "  tokens:\n")
	lines, _, _ = strings.Cut(lines, "\n\n")
	text := readText(t, m.machine.path("/etc/edge/edge.yaml"))
	m.writeFile(t, "/etc/edge/edge.yaml", strings.Replace(text, "  tokens:\n", "  tokens:\n"+lines+"\n", 1))
	m.run(t, "/", "edge reload")
	wantAll(t, m.runBlock(t, "admin-api.md", "edge token list", "/"), "cms +.*purge")
	wantAll(t, m.run(t, "/", "edge token list"), "cms.*revoked")
}

func (m *manual) testCluster(t *testing.T, lan *localNet) {
	m.runBlock(t, "cluster.md", "openssl rand", "/")
	text := yamlFromGuide(t, "cluster.md", "node: edge-fra-1")
	config := readText(t, m.machine.path("/etc/edge/edge.yaml"))
	config = regexp.MustCompile(`(?m)^node: .*$`).ReplaceAllString(config, "")
	m.writeFile(t, "/etc/edge/edge.yaml", config+text)
	secret := filepath.Join(t.TempDir(), "secret")
	writeFile(t, secret, readText(t, m.machine.path("/etc/edge/cluster.secret")))
	m.run(t, "/", "systemctl restart edge")
	others := map[string]*process{}
	for name, address := range map[string]string{"edge-fra-2": "10.0.0.6", "edge-iad-1": "10.0.1.6"} {
		dir := t.TempDir()
		file := filepath.Join(dir, "edge.yaml")
		text := strings.NewReplacer("edge-fra-1", name, "site: fra", "site: "+strings.Split(name, "-")[1],
			"/etc/edge/cluster.secret", secret).Replace(text)
		writeFile(t, file, text+fmt.Sprintf(`data: %s/data
server: {http: ["%s:80"]}
admin: {listen: 127.0.0.1:8081}
origins: {web: {url: "https://origin.example.com"}}
hosts: [{names: ["*"], origin: web}]
`, dir, address))
		others[name] = lan.addMachine(t, address+"/8").start(t, filepath.Join(binDir, "edge"), "serve", "--config", file)
	}
	eventually(t, "three nodes see each other", func() bool {
		out, _ := m.machine.command("/", "edge nodes").CombinedOutput()
		return strings.Count(string(out), "alive") == 3
	})
	others["edge-fra-2"].kill()
	eventually(t, "one is missed", func() bool {
		out, _ := m.machine.command("/", "edge nodes").CombinedOutput()
		return regexp.MustCompile(`(?m)^edge-fra-2.*(suspect|dead)`).Match(out)
	})
	m.runBlock(t, "cluster.md", "edge nodes out", "/")
	wantAll(t, m.run(t, "/", "edge nodes"), `edge-fra-1.*out`, `edge-fra-2.*gone`)
	others["edge-iad-1"].kill()
	m.run(t, "/", "systemctl restart edge")
	if out, err := m.machine.command("/", "edge status").CombinedOutput(); !strings.Contains(string(out), "fenced") {
		t.Errorf("alone after a restart: %v\n%s", err, out)
	}
	m.runBlock(t, "purge.md", "edge nodes release", "/")
	eventually(t, "the node serves when it is released", func() bool { return strings.Contains(m.run(t, "/", "edge status"), "serving") })
}

func (m *manual) testDNS(t *testing.T) {
	m.runBlock(t, "dnssec.md", "edge dns key new", "/")
	m.runBlock(t, "dnssec.md", "openssl rand", "/")
	m.writeFile(t, operatorDir+"/dns/edge.yaml", "data: /srv/op/dns/data\n"+yamlFromGuide(t, "dns.md", "for edge dns"))
	m.run(t, operatorDir+"/dns", "systemctl stop edge; systemd-run --unit=dns --working-directory=/srv/op/dns edge dns --config edge.yaml")
	eventually(t, "the responder answers", func() bool {
		return m.machine.command("/", "dig @127.0.0.1 +time=1 +tries=1 cdn.example.com SOA | grep -q NOERROR").Run() == nil
	})
	wantAll(t, m.runBlock(t, "dns.md", "dig @127.0.0.1", operatorDir+"/dns"), `www\.cdn\.example\.com\.\s+\d+\s+IN\s+A\s`, `IN\s+HTTPS\s+1`, "fra-1")
	wantAll(t, m.runBlock(t, "dnssec.md", "edge dns txt put", operatorDir+"/dns"), `gfj9XqRg85nM`)
	wantAll(t, m.runBlock(t, "dns.md", "edge locate --countries --config", operatorDir+"/dns"), `DE\s+Germany\s+fra`, `AU\s+Australia\s+nrt`)
	m.run(t, "/", "systemctl stop dns; mkdir -p /etc/cron.d /var/lib/edge; echo database | gzip >/tmp/dbip-city-lite-$(date +%Y-%m).mmdb.gz")
	m.runBlock(t, "dns.md", "gunzip", "/", "https://download.db-ip.com/free/", "file:///tmp/")
	m.runBlock(t, "dns.md", "/etc/cron.d/edge-cities", "/")
	wantAll(t, m.run(t, "/", "cat /var/lib/edge/cities.mmdb /etc/cron.d/edge-cities; rm /var/lib/edge/cities.mmdb /etc/cron.d/edge-cities"),
		`(?m)^database$`, `edge-update-cities`)
}

func (m *manual) testOperatingGuide(t *testing.T) {
	m.run(t, "/", "systemctl stop edge")
	m.run(t, homeDir, "cp /etc/edge/edge.yaml . && sed -i -e 's,^data: .*,data: data,' -e 's,/var/lib/edge/cache,data/cache,' edge.yaml")
	m.run(t, homeDir, "systemd-run --unit=home --working-directory="+homeDir+" "+strings.TrimSpace(m.take(t, "operating.md", "edge serve --config")))
	eventually(t, "the node serves", func() bool { return m.machine.command(homeDir, "edge status").Run() == nil })
	m.run(t, homeDir, "edge get --repeat 3 http://www.example.com/; systemctl stop home")
	wantAll(t, m.runBlock(t, "operating.md", "edge store verify", homeDir), "data")
}

func (m *manual) testUpgrade(t *testing.T) {
	m.run(t, "/", "systemctl start edge")
	eventually(t, "the node serves", func() bool { return m.machine.command("/", "edge status").Run() == nil })
	m.runBlock(t, "operating.md", "edge check --config /etc/edge/new.yaml", "/", "$EDITOR", "echo '# edited' >>")
	wantAll(t, readText(t, m.machine.path("/etc/edge/edge.yaml")), "# edited")
	m.run(t, "/", "edge nodes gone edge-iad-1") // testCluster has killed it, and the purge would wait for it
	m.runBlock(t, "upgrade.md", "edge purge --wait --host", "/")
	before := m.run(t, "/", "systemctl show -P MainPID edge")
	m.runBlock(t, "upgrade.md", "edge restart", "/")
	if after := m.run(t, "/", "systemctl show -P MainPID edge"); after == before {
		t.Error("it is the same process")
	}
}

// testSocketActivation sets up systemd socket activation as docs/guides/install.md describes.
func (m *manual) testSocketActivation(t *testing.T) {
	line := regexp.MustCompile("(?s)`server: \\{(http: .*?),\\s+(https: .*?)\\}`").FindStringSubmatch(readText(t, "../docs/guides/install.md"))
	if line == nil {
		t.Fatal("docs/guides/install.md does not say how")
	}
	text := readText(t, m.machine.path("/etc/edge/edge.yaml"))
	text = regexp.MustCompile(`(?m)^  http: .*\n`).ReplaceAllString(text, "  "+line[1]+"\n")
	text = regexp.MustCompile(`(?m)^  https: .*\n`).ReplaceAllString(text, "  "+line[2]+"\n")
	m.writeFile(t, "/etc/edge/edge.yaml", text)
	m.runBlock(t, "install.md", "edge-http.socket", "/")
	wantAll(t, m.run(t, "/", "edge get --repeat 2 https://www.example.com/"), "hit")
	// During a restart, clients wait and are not refused.
	m.run(t, "/", "systemctl restart --no-block edge; for i in $(seq 20); do curl -sf -m 20 -o /dev/null http://www.example.com/ || exit 1; done")
}
