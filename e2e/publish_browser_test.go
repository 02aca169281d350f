package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
)

// Chromium finds three nodes through their DNS, and reloads a Vite site while 50 versions are
// published, through each node in turn. Pages and JavaScript chunks come from different nodes.
func TestPublishUnderChromium(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "chromium")
	const versions = 50
	project := npmProject(t, "vite")
	p := startSitesWith(t, true, func(_ int, data string) {
		file := filepath.Join(filepath.Dir(data), "edge.yaml")
		writeFile(t, file, strings.NewReplacer(
			"origin: web}", `origin: published, response: {set: {Access-Control-Allow-Origin: "*"}}}`,
			"      dynamic:", "      records: [iad A 10.2.0.10, nrt A 10.3.0.10]\n      dynamic:",
		).Replace(readText(t, file)))
	})
	build := startIn(t, project, "node", "build.js", strconv.Itoa(versions))
	if <-build.exited; build.err != nil {
		t.Fatal("vite:", build.err)
	}
	p.awaitAnswers(t, "all nodes are in DNS", [3]string{"10.1.0.10", "10.2.0.10", "10.3.0.10"})

	var expect func(string) string
	for version := 1; version <= versions; version++ {
		out := p.runEdge(t, version%3, "publish", filepath.Join(project, "dist", strconv.Itoa(version)), "--host", "www.cdn.example")
		wantAll(t, out, "fra-1 +applied", "iad-1 +applied", "nrt-1 +applied")
		if version == 1 {
			expect = startVisitor(t, p.clients[0], versions)
		}
		expect(fmt.Sprint("version ", version))
	}
	t.Log(expect(fmt.Sprintf("done %d tabs", versions)))
	for i, node := range p.edges {
		statuses := regexp.MustCompile(`.*cdn\.example.*"status":(\d+).*`).FindAllStringSubmatch(node.output.String(), -1)
		served := 0
		for _, line := range statuses {
			if line[1] != "200" && line[1] != "304" {
				t.Errorf("%s: %s", siteNames[i], line[0])
			} else if strings.Contains(line[0], `"GET"`) {
				served++
			}
		}
		if t.Logf("%s served %d requests", siteNames[i], served); served < versions {
			t.Errorf("%s served too few", siteNames[i])
		}
	}
}

// startVisitor opens visitor.html in Chromium on the machine at 10.1.0.100, with the nodes as its name
// servers. expect waits for the page's next report, which must start with prefix.
func startVisitor(t *testing.T, m *machine, last int) (expect func(prefix string) string) {
	t.Helper()
	var listener net.Listener
	var err error
	if m.inNamespace(t, func() { listener, err = net.Listen("tcp", "10.1.0.100:0") }); err != nil {
		t.Fatal(err)
	}
	reports := make(chan string, 1000)
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		reports <- string(text)
	})}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })

	dir, err := os.MkdirTemp(binDir, "chromium-") // the cleanup of t.TempDir fails if a child process is still writing
	if err != nil {
		t.Fatal(err)
	}
	resolver := filepath.Join(dir, "resolv.conf")
	writeFile(t, resolver, "nameserver 10.1.0.10\nnameserver 10.2.0.10\nnameserver 10.3.0.10\n")
	// ip netns exec creates a mount namespace, so the bind mount does not affect the host.
	m.start(t, "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`, resolver,
		"chromium", "--headless", "--no-sandbox", "--disable-gpu", "--no-first-run", "--no-proxy-server", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--remote-debugging-port=0", "--user-data-dir="+dir,
		fmt.Sprintf("http://www.cdn.example/visitor.html?last=%d&report=http://%s/", last, listener.Addr()))
	return func(prefix string) (report string) {
		t.Helper()
		select {
		case report = <-reports:
		case <-time.After(4 * waitTimeout):
		}
		if !strings.HasPrefix(report, prefix) {
			t.Fatalf("the browser reports %q, want %q", report, prefix)
		}
		return report
	}
}
