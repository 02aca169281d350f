package e2e

import (
	"context"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"edgecdn/internal/testseed"
)

// editedConfig has a slot, such as <http>, for each setting that TestRestartAfterRandomEdits changes.
const editedConfig = `data: "{data}"
node: a
admin: {listen: "<admin>"}
cluster: {listen: "<cluster>", secret_file: "<secret>"}
server:
  http: ["{http}", "unix:{data}/http.sock", "<http>"]
  https: ["{https}", "<https>"]
  access_log: {path: "<log>"}
  limits: {drain_timeout: 5m, stall_timeout: 5m, header_timeout: 5m}
dns: {listen: ["<dns>"], zones: [{name: a.example, name_servers: [ns.example]}]}
streams: {s: {listen: ["<tcp>"], udp: ["<udp>"], endpoints: [{address: "127.0.0.1:9"}]}}
store: {disk: [{path: "<disk>", bytes: 64MiB}, {path: "<second disk>", bytes: 64MiB}]}
origins: {web: {url: "ORIGIN", header_timeout: 5m, stall_timeout: 5m}}
hosts: [{names: ["*"], origin: web}]
`

// editsFor returns valid values for the slots of editedConfig, and the other values to try in each, most of them wrong.
func editsFor(t *testing.T, o *sampleOrigin) (valid map[string]string, others map[string][]string) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	valid = map[string]string{"<secret>": in("secret"), "<log>": in("log"), "<disk>": in("a"), "<second disk>": in("b")}
	writeFile(t, in("secret"), "0123456789abcdef0123456789abcdef")
	noError(t, os.Symlink(in("a"), in("link")))
	for _, name := range []string{"stopped", "running"} {
		other, _ := startRestartable(t, restartConfigFor(o, "{data}/cache", in(name)))
		if name == "stopped" {
			other.killAll()
		}
	}
	tcp, udp := must(net.Listen("tcp", freeAddress(t))), must(net.ListenPacket("udp", freeAddress(t)))
	t.Cleanup(func() { tcp.Close(); udp.Close() })
	listeners := []string{"<admin>", "<cluster>", "<http>", "<https>", "<dns>", "<tcp>", "<udp>"}
	addresses := []string{"{http}", "{https}", "[::]:HTTPS_PORT", tcp.Addr().String(), udp.LocalAddr().String(), freeAddress(t), "unix:" + in("secret"), "fd:missing"}
	for _, slot := range listeners {
		valid[slot] = freeAddress(t)
		addresses = append(addresses, valid[slot])
	}
	files := []string{dir, in("missing/file"), in("secret/file")}
	disks := []string{in("running"), in("stopped"), in("link"), in("secret"), in("fresh"), dir}
	others = map[string][]string{"<secret>": files, "<log>": files, "<disk>": disks, "<second disk>": disks}
	for _, slot := range listeners {
		others[slot] = addresses
	}
	return valid, others
}

// After any edit, a restart either succeeds or leaves the old process serving. No request fails in either case.
func TestRestartAfterRandomEdits(t *testing.T) {
	full(t)
	t.Parallel()
	const rounds = 80
	o, random := startOrigin(t), rand.New(rand.NewPCG(testseed.For(t), 0))
	running, others := editsFor(t, o)
	slots := slices.Sorted(maps.Keys(running))
	render := func(values map[string]string) string {
		text := strings.Replace(editedConfig, "ORIGIN", o.url, 1)
		for slot, value := range values {
			text = strings.Replace(text, slot, value, 1)
		}
		return text
	}
	n, file := startRestartable(t, strings.Replace(render(running), running["<admin>"], "{admin}", 1))
	running["<admin>"] = n.admin
	_, httpsPort, _ := net.SplitHostPort(n.https)
	local := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", filepath.Join(n.dataDir, "http.sock"))
	}}}
	startSteadyClients(t, 200*time.Millisecond, httpClients(t, n))
	refusedByTheNewProcess := 0
	for range rounds {
		edited, edits := maps.Clone(running), ""
		for range 1 + random.IntN(2) {
			slot := slots[random.IntN(len(slots))]
			value := others[slot][random.IntN(len(others[slot]))]
			for _, other := range slots {
				if edited[other] == value && random.IntN(3) > 0 { // a swap leaves the file valid
					edited[other] = edited[slot]
					edits += " " + other + "=" + edited[other]
				}
			}
			edited[slot] = value
			edits += " " + slot + "=" + edited[slot]
		}
		writeFile(t, file, n.expandPlaceholders(strings.ReplaceAll(render(edited), "HTTPS_PORT", httpsPort)))
		_, stderr, code := run(t, n.program, "restart", "--data", n.dataDir)
		t.Logf("exit code %d after%s", code, edits)
		if code == 0 {
			running = edited
		} else if !strings.Contains(stderr, "the running node is unchanged") {
			t.Fatalf("after%s: %s; want a restart or an unchanged node", edits, stderr)
		} else if !strings.Contains(stderr, "invalid configuration") {
			refusedByTheNewProcess++
		}
		if err := wantOK(local.Get("http://a.example/video/1kB.bin")); err != nil {
			t.Fatalf("after%s: %v, want a response on the unix socket", edits, err)
		}
		if status, _, _ := run(t, n.program, "status", "--data", n.dataDir); !strings.Contains(status, "1 of 1 node") || strings.Contains(status, "broken") {
			t.Fatalf("after%s: want the status of a node with working disks, got %q", edits, status)
		}
	}
	if refusedByTheNewProcess == 0 {
		t.Error("no valid file was refused, want some")
	}
}
