package e2e

// victorialogs_test.go delivers the access log to a real VictoriaLogs, with the settings from the manual.

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"edgecdn/internal/testlevel"
)

const victoriaLogsPackage = "github.com/VictoriaMetrics/VictoriaLogs/app/victoria-logs@v1.52.5"

// startVictoriaLogs returns its URL.
func startVictoriaLogs(t *testing.T) string {
	dir := t.TempDir()
	compiler := exec.Command("go", "install", victoriaLogsPackage)
	compiler.Env = compilerEnv("CGO_ENABLED=0", "GOBIN="+dir)
	if out, err := compiler.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	port := loopbackPort(t)
	start(t, filepath.Join(dir, "victoria-logs"), "-httpListenAddr=127.0.0.1:"+port, "-storageDataPath="+dir+"/data")
	awaitPort(t, port)
	return "http://127.0.0.1:" + port
}

func TestVictoriaLogsGetsEveryLineAfterAMisspeltPath(t *testing.T) {
	testlevel.RequireRelease(t)
	const count = 15_000 // more than one file
	collector := startVictoriaLogs(t)
	path := regexp.MustCompile("/insert/jsonline[^`]*").FindString(readText(t, "../docs/reference/logs.md"))
	config := func(path string) string {
		return fmt.Sprintf(`data: "{data}"
admin: {listen: "{admin}"}
origins: {logs: {url: %q}}
server: {http: ["{http}"], https: ["{https}"], access_log: {send: [{origin: logs, path: %q}]}}
hosts: [{names: ["*"], origin: published, rules: [{when: {path: [/*]}, respond: {status: 200}}]}]
`, collector, path)
	}
	n, _ := startConfigured(t, config(strings.Replace(path, "jsonline", "jsonlines", 1)))
	noError(t, requestNumbered(newClient(t, n, "h1"), 0, count))
	n.signal(t, syscall.SIGTERM)
	n.wait(t)
	n.start(t)
	eventually(t, "edge status shows the answer", func() bool {
		status, _, _ := run(t, filepath.Join(binDir, "edge"), "status", "--data", n.dataDir)
		return strings.Contains(status, "access logs for logs are refused") && strings.Contains(status, "unsupported path")
	})
	n.signal(t, syscall.SIGTERM)
	n.wait(t)

	n.configure(t, config(path))
	n.start(t)
	query := url.Values{"query": {`_time:1h _msg:~"^/[0-9]+$" status:=200 | stats count() lines, count_uniq(_msg) targets`}}
	eventually(t, "VictoriaLogs has each line once", func() bool {
		resp := must(http.PostForm(collector+"/select/logsql/query", query))
		defer resp.Body.Close()
		return string(must(io.ReadAll(resp.Body))) == fmt.Sprintf(`{"lines":"%d","targets":"%[1]d"}`+"\n", count)
	})
}
