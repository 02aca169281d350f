package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"edgecdn/cmd/origin/script"
)

// binDir is the directory in which TestMain builds the programs.
var binDir string

func TestMain(m *testing.M) {
	execIfUnderFilter()
	os.Exit(testMain(m))
}

func testMain(m *testing.M) int {
	dir, err := os.MkdirTemp("", "edge-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	defer os.RemoveAll(dir)
	binDir = dir
	first, claim, err := claimPorts()
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	defer claim.Close()
	firstPort = first
	for _, name := range []string{"edge", "origin"} {
		if out, err := provide(name, filepath.Join(dir, name)); err != nil {
			fmt.Fprintf(os.Stderr, "e2e: build %s: %v\n%s", name, err, out)
			return 1
		}
	}
	return m.Run()
}

// provide builds a program, or copies the edge that EDGE_BIN names.
func provide(name, to string) ([]byte, error) {
	if other := os.Getenv("EDGE_BIN"); other != "" && name == "edge" {
		return exec.Command("cp", other, to).CombinedOutput()
	}
	return build(name, to)
}

// compilerEnv returns the environment for a build. The compiler and the linker need less CPU time with a large heap.
func compilerEnv(settings ...string) []string {
	return append(append(os.Environ(), "GOGC=400", "GODEBUG=madvdontneed=0"), settings...)
}

// build compiles a program as `make build` does, with optional extra flags.
func build(name, to string, flags ...string) ([]byte, error) {
	args := append(append([]string{"build", "-trimpath"}, flags...), "-o", to, "./cmd/"+name)
	cmd := exec.Command("go", args...)
	cmd.Dir = ".."
	cmd.Env = compilerEnv("CGO_ENABLED=0")
	for _, flag := range flags {
		if flag == "-race" {
			cmd.Env = compilerEnv("CGO_ENABLED=1")
		}
	}
	return cmd.CombinedOutput()
}

// requireProgram skips the test if a program is not installed.
func requireProgram(t *testing.T, program string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Skipf("SKIPPED: %s is not installed; make setup installs it where it may", program)
	}
}

const waitTimeout = 30 * time.Second // generous limit for operations that should be quick

// eventually polls until ok returns true, and fails the test after waitTimeout.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	eventuallyWithin(t, waitTimeout, what, ok)
}

// eventuallyWithin polls until ok returns true, and fails the test after d. A long wait polls less often, because a
// poll may cost a handshake, a page of metrics or a process.
func eventuallyWithin(t *testing.T, d time.Duration, what string, ok func() bool) {
	t.Helper()
	const intervalMin, intervalMax = 20 * time.Millisecond, 200 * time.Millisecond
	began, deadline := time.Now(), time.After(d)
	for {
		next := time.After(min(max(time.Since(began)/20, intervalMin), intervalMax))
		if ok() {
			return
		}
		select {
		case <-next:
		case <-deadline:
			t.Fatalf("not within %v: %s", d, what)
		}
	}
}

// process is a running program.
type process struct {
	cmd    *exec.Cmd
	output *output
	exited chan struct{} // closed when the process has exited
	err    error         // the result of Wait; valid once exited is closed
}

// output keeps the tail of a program's output. It also keeps the start of a crash report, which the
// goroutine dump could push out of the tail.
type output struct {
	mu          sync.Mutex
	text        []byte
	crashReport []byte
}

const outputMax, crashMax = 1 << 20, 16 << 10

// crashStart matches the first line of a crash report from the Go runtime.
var crashStart = regexp.MustCompile(`(?m)^(fatal error: |panic: |unexpected fault address |runtime: |SIG[A-Z]+: )`)

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.crashReport) > 0 {
		o.crashReport = append(o.crashReport, p[:min(len(p), crashMax-len(o.crashReport))]...)
	} else if at := crashStart.FindIndex(p); at != nil {
		o.crashReport = append(o.crashReport, p[at[0]:min(len(p), at[0]+crashMax)]...)
	}
	o.text = append(o.text, p...)
	if len(o.text) > outputMax {
		o.text = append([]byte(nil), o.text[len(o.text)-outputMax/2:]...)
	}
	return len(p), nil
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return string(o.text)
}

// start starts a program, which is killed at the end of the test. Its output is logged if the test
// fails.
func start(t *testing.T, program string, args ...string) *process {
	t.Helper()
	return startIn(t, "", program, args...)
}

// startIn is like start, but runs the program in dir.
func startIn(t *testing.T, dir, program string, args ...string) *process {
	t.Helper()
	return startWithFiles(t, dir, nil, program, args...)
}

// startWithFiles is like startIn, but passes open files to the program as descriptors 3 and up.
func startWithFiles(t *testing.T, dir string, files []*os.File, program string, args ...string) *process {
	t.Helper()
	p := &process{cmd: exec.Command(program, args...), output: &output{}, exited: make(chan struct{})}
	p.cmd.Dir, p.cmd.ExtraFiles = dir, files
	p.cmd.Stdout, p.cmd.Stderr = p.output, p.output
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		p.err = p.cmd.Wait()
		close(p.exited)
	}()
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			p.output.mu.Lock()
			crash := string(p.output.crashReport)
			p.output.mu.Unlock()
			t.Logf("%s %s said:\n%s\n%s", filepath.Base(program), strings.Join(args, " "), crash, tail(p.output.String(), 60))
		}
	})
	return p
}

func tail(text string, lines int) string {
	all := strings.Split(strings.TrimRight(text, "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// kill sends SIGKILL and waits until the process has exited.
func (p *process) kill() {
	p.cmd.Process.Kill()
	<-p.exited
}

func (p *process) signal(t *testing.T, s os.Signal) {
	t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
}

// wait waits for the process to exit, and returns its exit code.
func (p *process) wait(t *testing.T) int {
	t.Helper()
	select {
	case <-p.exited:
	case <-time.After(2 * waitTimeout):
		t.Fatalf("still running after %v", 2*waitTimeout)
	}
	return p.cmd.ProcessState.ExitCode()
}

// awaitOutput waits until the program's output contains all the given strings. Output that is already
// written may not have been read from the pipe yet.
func (p *process) awaitOutput(t *testing.T, want ...string) {
	t.Helper()
	for _, w := range want {
		eventually(t, "the program says "+w, func() bool { return strings.Contains(p.output.String(), w) })
	}
}

func (p *process) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// sampleOrigin is a running cmd/origin.
type sampleOrigin struct {
	*process
	address string
	url     string
}

func startOrigin(t *testing.T) *sampleOrigin {
	t.Helper()
	o := &sampleOrigin{address: freeAddress(t)}
	o.url = "http://" + o.address
	o.start(t)
	return o
}

func (o *sampleOrigin) start(t *testing.T) {
	t.Helper()
	o.process = start(t, filepath.Join(binDir, "origin"), "--listen", o.address)
	eventually(t, "origin answers", func() bool {
		if !o.running() {
			t.Fatal("origin ended")
		}
		resp, err := http.Get(o.url + "/_origin/stats")
		if err != nil {
			return false
		}
		resp.Body.Close()
		return resp.StatusCode == 200
	})
}

// requestCount returns how many requests the origin saw for a path.
func (o *sampleOrigin) requestCount(t *testing.T, path string) int64 {
	t.Helper()
	resp, err := http.Get(o.url + "/_origin/stats")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var stats script.Stats
	if err := json.NewDecoder(resp.Body).Decode(&stats); err != nil {
		t.Fatal(err)
	}
	return stats.Paths[path]
}

// node is an edge process and its settings.
type node struct {
	*process
	program            string
	args               []string
	inheritedFiles     []*os.File // inherited by the process
	http, https, admin string     // addresses
	dataDir, dir       string
	convertsImages     bool // its workers are kept from idle priority
}

// startEdge starts a node in front of o, configured only by flags.
func startEdge(t *testing.T, o *sampleOrigin, more ...string) *node {
	t.Helper()
	n := newNode(t)
	n.args = append([]string{"serve", "--origin", o.url, "--http", n.http, "--https", n.https, "--admin", n.admin, "--data", n.dataDir}, more...)
	n.start(t)
	return n
}

// startConfigured starts a node with a configuration file, in which {http}, {https}, {admin} and {data}
// are replaced. It also returns the file's path.
func startConfigured(t *testing.T, text string) (*node, string) {
	t.Helper()
	n := newNode(t)
	file := n.configure(t, text)
	n.start(t)
	return n, file
}

// configure is startConfigured without the start.
func (n *node) configure(t *testing.T, text string) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "edge.yaml")
	writeFile(t, file, n.expandPlaceholders(text))
	n.args = []string{"serve", "--config", file, "--data", n.dataDir}
	return file
}

func newNode(t *testing.T) *node {
	t.Helper()
	return &node{program: filepath.Join(binDir, "edge"), http: freeAddress(t), https: freeAddress(t), admin: freeAddress(t), dataDir: t.TempDir()}
}

func (n *node) expandPlaceholders(text string) string {
	return strings.NewReplacer("{http}", n.http, "{https}", n.https, "{admin}", n.admin, "{data}", n.dataDir).Replace(text)
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// start starts the node, or starts it again, and waits until it is ready. It does not wait for
// the node to rejoin its cluster, so that tests also reach it while it is fenced.
func (n *node) start(t *testing.T) {
	t.Helper()
	command := append([]string{n.program}, n.args...)
	if n.convertsImages {
		command = withoutIdlePriority(command)
	}
	n.process = startWithFiles(t, n.dir, n.inheritedFiles, command[0], command[1:]...)
	eventually(t, "edge is ready", func() bool {
		if !n.running() {
			t.Fatalf("edge ended: %v\n%s", n.err, tail(n.output.String(), 20))
		}
		status, reasons := n.readiness()
		return status == 200 || strings.Contains(reasons, "rejoining")
	})
}

// readyStatus returns the status code of /readyz, or 0 if there is no response.
func (n *node) readyStatus() int {
	status, _ := n.readiness()
	return status
}

func (n *node) readiness() (status int, body string) {
	resp, err := http.Get("http://" + n.admin + "/readyz")
	if err != nil {
		return 0, ""
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text)
}

func (n *node) caFile() string { return filepath.Join(n.dataDir, "tls", "development-ca.pem") }

// metrics returns the metrics page.
func (n *node) metrics(t *testing.T) string {
	t.Helper()
	return n.adminPage(t, "/metrics")
}

// adminPage returns a page of the admin listener.
func (n *node) adminPage(t *testing.T, path string) string {
	t.Helper()
	token, err := os.ReadFile(filepath.Join(n.dataDir, "admin.token"))
	if err != nil {
		t.Fatal(err)
	}
	req, err := http.NewRequest("GET", "http://"+n.admin+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != 200 {
		t.Fatalf("%s: %s, %v", path, resp.Status, err)
	}
	return string(text)
}

// run runs a program to completion, and returns its output and exit code.
func run(t *testing.T, program string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return out.String(), errs.String(), exit.ExitCode()
	}
	if err != nil {
		t.Fatalf("%s: %v", program, err)
	}
	return out.String(), errs.String(), 0
}

// edge runs a command of bin/edge that must succeed.
func edge(t *testing.T, args ...string) string {
	t.Helper()
	stdout, stderr, code := run(t, filepath.Join(binDir, "edge"), args...)
	if code != 0 {
		t.Fatalf("edge %s: exit code %d\n%s%s", strings.Join(args, " "), code, stdout, stderr)
	}
	return stdout
}
