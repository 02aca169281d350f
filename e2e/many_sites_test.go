package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"edgecdn/admin"
)

// agency is the two nodes of docs/guides/many-sites.md. Each has a folder in place of /etc/edge.
type agency struct {
	t       *testing.T
	nodes   [2]*node
	folders [2]string
	origin  *sampleOrigin
	token   string // the operator's
}

// run runs commands of the guide on the first node.
func (a *agency) run(script string, env ...string) string {
	a.t.Helper()
	local := strings.NewReplacer(
		"192.0.2.2 192.0.2.3", a.folders[1], "$node:/etc/edge", "$node", "/etc/edge", a.folders[0],
		"ssh $node", "env EDGE_DATA="+a.nodes[1].dataDir, "2026-12", time.Now().UTC().Format("2006-01"),
	)
	cmd := exec.Command("sh", "-ec", local.Replace(script))
	cmd.Env = append(os.Environ(), "PATH="+binDir+":"+os.Getenv("PATH"), "EDGE_DATA="+a.nodes[0].dataDir)
	cmd.Env = append(append(cmd.Env, "EDGE_TOKEN="+a.token), env...)
	out, err := cmd.CombinedOutput()
	if err != nil || strings.Contains(string(out), "FAILED") {
		a.t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return string(out)
}

// fileOfGuide returns the example that begins with a file's name.
func (a *agency) fileOfGuide(name string) string {
	block := regexp.MustCompile("(?s)```yaml\n(# " + name + "\n.*?)```")
	text := block.FindStringSubmatch(readText(a.t, "../docs/guides/many-sites.md"))[1]
	return strings.ReplaceAll(text, "http://10.0.0.7", a.origin.url)
}

// wantStatus checks the response of each node for a host.
func (a *agency) wantStatus(host string, status int) {
	a.t.Helper()
	for _, n := range a.nodes {
		request := must(http.NewRequest("GET", "http://"+n.http+"/", nil))
		request.Host = host
		resp := must((&http.Transport{DisableKeepAlives: true}).RoundTrip(request))
		resp.Body.Close()
		if resp.StatusCode != status {
			a.t.Fatalf("%s gets %d, want %d", host, resp.StatusCode, status)
		}
	}
}

func startAgency(t *testing.T) *agency {
	token, hash := admin.NewToken()
	a := &agency{t: t, origin: startOrigin(t), token: token}
	shared := fmt.Sprintf(`data: ${DATA}
server: {http: ["${HTTP}"], access_log: {format: off}}
admin: {listen: "${ADMIN}", tokens: [{name: operator, sha256: %s, scopes: [read, config, purge]}]}
origins: {web: {url: %q}}
hosts: [{names: [florist.example], origin: web}]
`, hash, a.origin.url)
	for i := range a.nodes {
		n := newNode(t)
		a.folders[i] = t.TempDir()
		file := filepath.Join(a.folders[i], "edge.yaml")
		writeFile(t, file, shared)
		n.args = []string{"DATA=" + n.dataDir, "HTTP=" + n.http, "ADMIN=" + n.admin, n.program, "serve", "--config", file}
		n.program = "env"
		n.start(t)
		a.nodes[i] = n
	}
	return a
}

func TestManySitesGuide(t *testing.T) {
	full(t)
	requireProgram(t, "rsync")
	m := readManual(t)
	a := startAgency(t)
	save := func(name, text string) { writeFile(t, filepath.Join(a.folders[0], name), text) }
	apply := m.take(t, "many-sites.md", "rsync")

	a.run(m.take(t, "many-sites.md", "mkdir"))
	save("edge.yaml", readText(t, filepath.Join(a.folders[0], "edge.yaml"))+a.fileOfGuide("edge.yaml"))
	a.run("edge reload")
	site := a.fileOfGuide("sites/bakery.yaml")
	save("sites/bakery.yaml", site)
	save("tests/bakery.yaml", a.fileOfGuide("tests/bakery.yaml"))
	wantAll(t, a.run(m.take(t, "many-sites.md", "--expect")), "5 cases passed", "sites/bakery.yaml:9")
	a.run(apply)
	a.wantStatus("bakery.example", http.StatusOK)

	printed := regexp.MustCompile(`(?s)token: (\S+).*\n(admin:.*?\n)\n`).FindStringSubmatch(a.run(m.take(t, "many-sites.md", "token new")))
	save("sites/bakery.yaml", site+printed[2])
	a.run(apply)
	a.wantStatus("florist.example", http.StatusOK)
	seen := a.run(m.take(t, "many-sites.md", "edge logs"), "EDGE_TOKEN="+printed[1], "EDGE_ADMIN="+a.nodes[1].admin)
	if wantAll(t, seen, "GET bakery.example/"); strings.Contains(seen, "florist") {
		t.Errorf("the client sees another site:\n%s", seen)
	}
	wantAll(t, a.run(m.take(t, "many-sites.md", "--csv")), ",bakery.example,1,")

	a.run(m.take(t, "many-sites.md", "token revoke"))
	wantAll(t, a.run(apply), "bakery.example, www.bakery.example would be served again")
	a.run(m.take(t, "many-sites.md", "--wait"))
	a.wantStatus("bakery.example", http.StatusMisdirectedRequest)
	a.wantStatus("florist.example", http.StatusOK)
}
