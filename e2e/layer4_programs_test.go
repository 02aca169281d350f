package e2e

// These tests run third-party clients and servers through layer 4 streams, each during 100 reloads.

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"edgecdn/internal/testlevel"
)

func requirePrograms(t *testing.T, programs ...string) {
	t.Helper()
	testlevel.RequireRelease(t)
	for _, program := range programs {
		findSystemProgram(t, program)
	}
	t.Parallel()
}

func loopbackPort(t *testing.T) string { return strings.TrimPrefix(freeAddress(t), "127.0.0.1:") }

func awaitPort(t *testing.T, port string) {
	t.Helper()
	eventually(t, "a server listens on "+port, func() bool {
		c, err := net.Dial("tcp", "127.0.0.1:"+port)
		return err == nil && c.Close() == nil
	})
}

// startPortBalancer starts a node with one TCP and UDP stream to the given loopback ports. It returns
// the node and the stream's port.
func startPortBalancer(t *testing.T, keys string, ports ...string) (*balancer, string) {
	t.Helper()
	front := loopbackPort(t)
	return startBalancer(t, "streams:\n  s: {listen: ['127.0.0.1:%[1]s'], udp: ['127.0.0.1:%[1]s'], endpoints: [{address: '127.0.0.1:%s'}], %s}",
		front, strings.Join(ports, "'}, {address: '127.0.0.1:"), keys), front
}

// commandOutput formats a command line, splits it at spaces and runs it. The command must succeed.
func commandOutput(t *testing.T, format string, args ...any) string {
	t.Helper()
	words := strings.Fields(fmt.Sprintf(format, args...))
	stdout, stderr, code := run(t, words[0], words[1:]...)
	if code != 0 {
		t.Fatalf("%s: exit code %d\n%s", words, code, tail(stdout+stderr, 20))
	}
	return stdout
}

func startCommand(t *testing.T, format string, args ...any) *process {
	t.Helper()
	words := strings.Fields(fmt.Sprintf(format, args...))
	return start(t, findSystemProgram(t, words[0]), words[1:]...)
}

// In SMTP the server sends first. The test then kills the two servers, one after the other.
func TestLayer4Mail(t *testing.T) {
	requirePrograms(t, "swaks", "aiosmtpd")
	ports := []string{loopbackPort(t), loopbackPort(t)}
	var servers []*process
	for _, port := range ports {
		servers = append(servers, startCommand(t, "env PYTHONUNBUFFERED=1 aiosmtpd -n -l 127.0.0.1:%s", port))
		awaitPort(t, port)
	}
	b, front := startPortBalancer(t, "policy: round-robin, health: {type: tcp, expect: '220 ', interval: 500ms, timeout: 30s}", ports...)
	send := func() {
		for range ports {
			commandOutput(t, "swaks --server 127.0.0.1:%s --helo a.test --from a@a.test --to b@b.test --body through-the-edge", front)
		}
	}
	b.whileReloading(t, send)
	for _, server := range servers {
		server.awaitOutput(t, "through-the-edge")
		send()
		server.kill()
	}
	eventually(t, "edge status names the stream", func() bool {
		stdout, _, _ := run(t, b.program, "status", "--data", b.dataDir)
		return strings.Contains(stdout, "stream s is down")
	})
}

func TestLayer4SSH(t *testing.T) {
	requirePrograms(t, "sshd", "ssh")
	os.Mkdir("/run/sshd", 0o755) // sshd needs it when root starts it
	key, port := filepath.Join(t.TempDir(), "key"), loopbackPort(t)
	run(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
	startCommand(t, "sshd -D -e -f /dev/null -h %[1]s -oAuthorizedKeysFile=%[1]s.pub -oListenAddress=127.0.0.1:%s "+
		"-oAuthenticationMethods=publickey -oStrictModes=no -oPidFile=none -oForceCommand=cat", key, port)
	awaitPort(t, port)
	b, front := startPortBalancer(t, "", port)
	b.whileReloading(t, func() {
		ssh := exec.CommandContext(t.Context(), "ssh", "-T", "-F", "/dev/null", "-i", key, "-p", front, "-c", "aes128-gcm@openssh.com",
			"-oIdentityAgent=none", "-oBatchMode=yes", "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "127.0.0.1")
		sent, got, stderr := sha256.New(), sha256.New(), new(bytes.Buffer)
		ssh.Stdin, ssh.Stdout, ssh.Stderr = io.TeeReader(io.LimitReader(rand.NewChaCha8([32]byte{}), 1e9), sent), got, stderr
		if err := ssh.Run(); err != nil || !bytes.Equal(sent.Sum(nil), got.Sum(nil)) {
			t.Fatalf("1 GB did not come back as it was sent: %v\n%s", err, stderr)
		}
	})
	if spliced := metric(t, b.node, `edge_stream_spliced_bytes_total{stream="s"}`); spliced < 1e9 {
		t.Errorf("%v of 2 GB were spliced", spliced)
	}
}

// The publisher's TLS is passed through by server name, on the HTTPS port that curl also uses. The
// subscriber's TLS is terminated by edge.
func TestLayer4MQTT(t *testing.T) {
	requirePrograms(t, "mosquitto", "mosquitto_pub", "curl")
	dir, plain, secure, front := t.TempDir(), loopbackPort(t), loopbackPort(t), loopbackPort(t)
	cert, key := writeSelfSigned(t, dir)
	writeFile(t, dir+"/index.html", "the site")
	writeFile(t, dir+"/conf", fmt.Sprintf("user root\nlog_type subscribe\nallow_anonymous true\nlistener %s 127.0.0.1\nlistener %s 127.0.0.1\ncertfile %s\nkeyfile %s\n", plain, secure, cert, key))
	broker := startCommand(t, "mosquitto -c %s/conf", dir)
	awaitPort(t, secure)
	b := startBalancer(t, `server: {https: ['{https}']}
origins: {files: {directory: %s}}
hosts: [{names: [www.test], origin: files}]
streams:
  passed: {names: [localhost], endpoints: [{address: '127.0.0.1:%s'}]}
  decrypted: {listen: ['127.0.0.1:%s'], tls: true, endpoints: [{address: '127.0.0.1:%s'}]}`, dir, secure, front, plain)
	_, https, _ := net.SplitHostPort(b.https)
	subscriber := startCommand(t, "mosquitto_sub -h localhost -p %s --cafile %s -t news", front, b.caFile())
	broker.awaitOutput(t, "news")
	n := 0
	b.whileReloading(t, func() {
		n++
		commandOutput(t, "mosquitto_pub -h localhost -p %s --cafile %s --insecure -q 1 -t news -m item-%d", https, cert, n)
		subscriber.awaitOutput(t, fmt.Sprint("item-", n))
		if got := commandOutput(t, "curl -sS --noproxy * --cacert %s --connect-to ::%s https://www.test/", b.caFile(), b.https); got != "the site" {
			t.Errorf("curl got %q", got)
		}
	})
	if got := metric(t, b.node, `edge_stream_sessions_opened_total{stream="decrypted",transport="tcp"}`); got != 1 {
		t.Errorf("the subscriber connected %v times", got)
	}
}

func TestLayer4Redis(t *testing.T) {
	requirePrograms(t, "redis-server", "redis-benchmark")
	port := loopbackPort(t)
	startCommand(t, "redis-server --bind 127.0.0.1 --port %s --dir %s", port, t.TempDir())
	awaitPort(t, port)
	b, front := startPortBalancer(t, `health: {type: tcp, send: "INFO replication\r\n", expect: "role:master", interval: 100ms, timeout: 30s}, on_down: close`, port)
	sent := 0
	b.whileReloading(t, func() {
		commandOutput(t, "redis-benchmark -p %s -n 10000 -q incr n", front)
		sent += 10000
	})
	if got := commandOutput(t, "redis-cli -p %s get n", front); got != fmt.Sprintln(sent) {
		t.Errorf("%s of %d increments arrived", got, sent)
	}
}

func TestLayer4PostgreSQL(t *testing.T) {
	requirePrograms(t, "pg_ctlcluster", "psql")
	programs := must(filepath.Glob("/usr/lib/postgresql/*/bin"))[0]
	dir, port := must(os.MkdirTemp("", "edge-postgres-")), loopbackPort(t)
	t.Cleanup(func() { os.RemoveAll(dir) })
	if os.Getuid() == 0 { // PostgreSQL does not run as root
		commandOutput(t, "chown postgres %s", dir)
		programs = "setpriv --reuid postgres --regid postgres --clear-groups --pdeathsig keep " + programs
	}
	commandOutput(t, "%s/initdb --no-sync -U postgres %s", programs, dir)
	server := startCommand(t, "%s/postgres -D %[2]s -k %[2]s -h 127.0.0.1 -p %s", programs, dir, port)
	server.awaitOutput(t, "ready to accept")
	b, front := startPortBalancer(t, "", port)
	b.whileReloading(t, func() {
		if got := commandOutput(t, "psql -X -At -h 127.0.0.1 -p %s -U postgres -c select(generate_series(1,300000))", front); strings.Count(got, "\n") != 300000 {
			t.Errorf("%d rows", strings.Count(got, "\n"))
		}
	})
	server.signal(t, syscall.SIGQUIT)
	server.wait(t)
}

// The health check is taken from docs/guides/streams.md.
func TestLayer4DNS(t *testing.T) {
	requirePrograms(t, "dnsperf", "unbound")
	dir, ports := t.TempDir(), []string{loopbackPort(t), loopbackPort(t)}
	var server *process
	for _, port := range ports {
		writeFile(t, dir+"/"+port, `server: chroot: "" username: "" pidfile: "" use-syslog: no module-config: iterator
			local-zone: . static local-data: "www.example.com A 192.0.2.1" interface: 127.0.0.1@`+port+"\n")
		server = startCommand(t, "unbound -d -c %s/%s", dir, port)
		awaitPort(t, port)
	}
	probe := regexp.MustCompile(`(send: "hex:.*")\s+(expect: .*)`).FindSubmatch(must(os.ReadFile("../docs/guides/streams.md")))
	b, front := startPortBalancer(t, fmt.Sprintf("answers: 1, limits: {session_rate_per_prefix: 1000000}, health: {type: udp, interval: 100ms, timeout: 5s, %s, %s}", probe[1], probe[2]), ports...)
	writeFile(t, dir+"/queries", "www.example.com A\n")
	query := func() {
		for _, mode := range []string{"udp", "tcp"} {
			if out := commandOutput(t, "dnsperf -m %s -s 127.0.0.1 -p %s -d %s/queries -n 2000 -c 4 -q 50 -t 20", mode, front, dir); !strings.Contains(out, "NOERROR 2000 ") {
				t.Fatal(out)
			}
		}
	}
	b.whileReloading(t, query)
	server.kill()
	b.awaitOutput(t, "an endpoint is down")
	query()
}

func TestLayer4Syslog(t *testing.T) {
	requirePrograms(t, "logger")
	ports, got := []string{loopbackPort(t), loopbackPort(t)}, new([2]atomic.Int64)
	for i, port := range ports {
		c := must(net.ListenPacket("udp", "127.0.0.1:"+port))
		defer c.Close()
		go func() {
			b := make([]byte, 2048)
			for n, _, err := c.ReadFrom(b); err == nil && bytes.HasSuffix(b[:n], []byte("a line")); n, _, err = c.ReadFrom(b) {
				got[i].Add(1)
			}
		}()
	}
	b, front := startPortBalancer(t, "answers: 0, spread: packet", ports...)
	lines, half := filepath.Join(t.TempDir(), "lines"), int64(0)
	writeFile(t, lines, strings.Repeat("a line\n", 100))
	b.whileReloading(t, func() {
		commandOutput(t, "logger -d -n 127.0.0.1 -P %s -f %s", front, lines)
		half += 50
		eventually(t, "each server has half of the lines", func() bool { return got[0].Load() == half && got[1].Load() == half })
	})
}

func TestLayer4Iperf(t *testing.T) {
	requirePrograms(t, "iperf3")
	port := loopbackPort(t)
	b, front := startPortBalancer(t, "", port)
	b.whileReloading(t, func() {
		// Avoid --bidir: it identifies its two connections by their order of arrival, which a proxy
		// does not preserve.
		for _, mode := range []string{"-b 1G", "-b 1G -R", "-u -l 1200 -b 500K", "-u -l 1200 -b 500K -R"} {
			server := startCommand(t, "iperf3 -s -1 --forceflush -B 127.0.0.1 -p %s", port)
			server.awaitOutput(t, "listening")
			var report struct {
				End struct {
					Received map[string]any `json:"sum_received"`
				}
			}
			out := commandOutput(t, "iperf3 -J -t 1 -c 127.0.0.1 -p %s %s", front, mode)
			err := json.Unmarshal([]byte(out), &report)
			received, _ := report.End.Received["bytes"].(float64)
			if lost, _ := report.End.Received["lost_packets"].(float64); err != nil || received == 0 || lost > 0 {
				t.Fatalf("iperf3 %s: %v\n%s", mode, err, out)
			}
			server.wait(t)
		}
	})
}

// ngtcp2 downloads over HTTP/3 while its NAT rebinds.
func TestLayer4Ngtcp2(t *testing.T) {
	requirePrograms(t, "gtlsclient", "gtlsserver")
	file, body := bodyFile(t, 8<<20)
	cert, key := writeSelfSigned(t, t.TempDir())
	ports := []string{loopbackPort(t), loopbackPort(t)}
	for _, port := range ports {
		startCommand(t, "gtlsserver -q -d %s 127.0.0.1 %s %s %s", filepath.Dir(file), port, key, cert)
		eventually(t, "gtlsserver listens", func() bool { return commandOutput(t, "ss -Huln sport = :%s", port) != "" })
	}
	b, front := startPortBalancer(t, "quic: true, policy: round-robin", ports...)
	b.whileReloading(t, func() {
		nat := startNAT(t, "127.0.0.1:"+front, func(i int) bool { return i == 30 })
		if _, got := gtlsclient(t, &node{https: nat}, "/"+filepath.Base(file), "-q"); got != string(body) {
			t.Fatalf("got %d of %d bytes", len(got), len(body))
		}
	})
	if metric(t, b.node, `edge_stream_quic_rebindings_total{stream="s"}`) == 0 {
		t.Error("no rebinding was seen")
	}
}

// webRTCPair is a page that sends video from a server peer to a viewer that knows only edge's address.
// The server gets no ICE candidate, and there is no STUN server.
const webRTCPair = `<script type="module">
const camera = await navigator.mediaDevices.getUserMedia({video: {width: 160, height: 120}});
const server = new RTCPeerConnection(), viewer = new RTCPeerConnection();
server.addTrack(camera.getTracks()[0], camera);
const port = new Promise(found => server.onicecandidate = ({candidate: c}) => c?.protocol == "udp" && c.address == "10.0.0.2" && found(c.port));
const offer = await server.createOffer();
await server.setLocalDescription(offer);
await fetch("/port?" + await port);
await viewer.setRemoteDescription(offer);
const answer = await viewer.createAnswer();
await viewer.setLocalDescription(answer);
await server.setRemoteDescription(answer);
await viewer.addIceCandidate({sdpMid: "0", candidate: "candidate:1 1 udp 2122260223 10.0.0.1 5004 typ host"});
setInterval(async () => (await viewer.getStats()).forEach(s => s.framesDecoded && fetch("/frames?" + s.framesDecoded)), 200);
</script>`

func TestLayer4WebRTC(t *testing.T) {
	requirePrograms(t, "chromium")
	lan := newLAN(t)
	front, desk := lan.addMachine(t, "10.0.0.1/8"), lan.addMachine(t, "10.0.0.2/8")
	var port, frames atomic.Int64
	balancing := make(chan struct{})
	page := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch n, _ := strconv.ParseInt(r.URL.RawQuery, 10, 64); r.URL.Path {
		case "/port":
			port.Store(n)
			<-balancing
		case "/frames":
			frames.Store(n)
		default:
			io.WriteString(w, webRTCPair)
		}
	})}
	defer page.Close()
	desk.inNamespace(t, func() { go page.Serve(must(net.Listen("tcp", "127.0.0.1:80"))) })
	startGroup(t, strings.Fields("ip netns exec "+desk.name+" chromium --headless --no-sandbox --disable-gpu --no-first-run --no-proxy-server "+
		"--disable-background-networking --disable-component-update --disable-sync --use-fake-device-for-media-stream --use-fake-ui-for-media-stream "+
		"--user-data-dir="+t.TempDir()+" http://127.0.0.1/")...)
	eventuallyWithin(t, 4*waitTimeout, "the browser has a candidate", func() bool { return port.Load() != 0 })
	b := front.startBalancer(t, "streams:\n  media: {udp: [':5004'], log: true, endpoints: [{address: '10.0.0.2:%d'}]}", port.Load())
	close(balancing)
	watch := func() {
		before := frames.Load()
		eventually(t, "the viewer decodes 20 more frames", func() bool { return frames.Load() >= before+20 })
	}
	watch()
	b.whileReloading(t, watch)
	watch()
	if strings.Contains(b.output.String(), "session ended") {
		t.Error("the session was lost")
	}
}
