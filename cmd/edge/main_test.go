package main

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"go.uber.org/goleak"

	"edgecdn/cmd/origin/script"
)

// The test binary also acts as the edge command in test scripts.
func TestMain(m *testing.M) {
	testscript.Main(leakCheckRunner{m}, map[string]func(){"edge": main})
}

// leakCheckRunner fails the run if the tests leak goroutines.
type leakCheckRunner struct{ *testing.M }

func (m leakCheckRunner) Run() int {
	code := m.M.Run()
	if err := goleak.Find(); err != nil && code == 0 {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	return code
}

// TestScripts runs the command-line scripts in testdata/script. Each script has the extra commands
// below, and its own test origin at $ORIGIN.
func TestScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: filepath.Join("testdata", "script"),
		Setup: func(env *testscript.Env) error {
			for _, name := range []string{"EDGE_ADMIN", "EDGE_TOKEN", "EDGE_DATA", "GOMEMLIMIT"} {
				env.Setenv(name, "")
			}
			origin := httptest.NewServer(script.New())
			env.Defer(origin.Close)
			env.Setenv("ORIGIN", origin.URL)
			return os.Mkdir(filepath.Join(env.WorkDir, "data"), 0o755)
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"until": scriptUntil, "exitcode": scriptExitCode, "signal": scriptSignal, "listeners": scriptListeners, "damage": scriptDamage, "selfsigned": scriptSelfSigned,
		},
		RequireUniqueNames: true,
	})
}

// scriptUntil implements "until PATTERN COMMAND [ARG...]", which repeats a command until its output
// matches.
func scriptUntil(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: until PATTERN COMMAND [ARG...]")
	}
	pattern, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.After(30 * time.Second); ; {
		_ = ts.Exec(args[1], args[2:]...) // only the output matters
		if pattern.MatchString(ts.ReadFile("stdout") + ts.ReadFile("stderr")) {
			return
		}
		select {
		case <-tick.C:
		case <-deadline:
			ts.Fatalf("not within 30 seconds: %s", args[0])
		}
	}
}

// scriptExitCode implements "exitcode CODE COMMAND [ARG...]", which runs a command that must exit with
// CODE.
func scriptExitCode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exitcode CODE COMMAND [ARG...]")
	}
	code := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		exit, ok := errors.AsType[*exec.ExitError](err)
		if !ok {
			ts.Fatalf("%v", err)
		}
		code = exit.ExitCode()
	}
	if strconv.Itoa(code) != args[0] {
		ts.Fatalf("exit code %d, want %s\n%s", code, args[0], ts.ReadFile("stderr"))
	}
}

// scriptSignal implements "signal NAME", which sends a signal to every background edge serve.
func scriptSignal(ts *testscript.TestScript, neg bool, args []string) {
	signals := map[string]syscall.Signal{"HUP": syscall.SIGHUP, "TERM": syscall.SIGTERM, "INT": syscall.SIGINT}
	if neg || len(args) != 1 || signals[args[0]] == 0 {
		ts.Fatalf("usage: signal HUP|TERM|INT")
	}
	for _, cmd := range ts.BackgroundCmds() {
		if strings.Contains(strings.Join(cmd.Args, " "), " serve ") {
			ts.Check(cmd.Process.Signal(signals[args[0]]))
		}
	}
}

// scriptListeners implements "listeners DATA", which waits until the node of a data directory is ready
// and sets $HTTP, $HTTPS and $ADMIN to its addresses and $TOKEN to its token.
func scriptListeners(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: listeners DATA")
	}
	scriptUntil(ts, false, []string{"phase +serving", "edge", "status", "--data", args[0]})
	for line := range strings.Lines(ts.ReadFile("stdout")) {
		if f := strings.Fields(line); len(f) == 2 {
			ts.Setenv(strings.ToUpper(f[0]), f[1])
		}
	}
	ts.Setenv("TOKEN", strings.TrimSpace(ts.ReadFile(filepath.Join(args[0], "admin.token"))))
}

// scriptDamage implements "damage GLOB TEXT", which changes the first byte of each occurrence of TEXT
// in the files.
func scriptDamage(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: damage GLOB TEXT")
	}
	files, err := filepath.Glob(ts.MkAbs(args[0]))
	ts.Check(err)
	found := 0
	for _, file := range files {
		content, err := os.ReadFile(file)
		ts.Check(err)
		found += strings.Count(string(content), args[1])
		ts.Check(os.WriteFile(file, []byte(strings.ReplaceAll(string(content), args[1], string(args[1][0]^0x20)+args[1][1:])), 0o600))
	}
	if found == 0 {
		ts.Fatalf("no %q in %v", args[1], files)
	}
}

// scriptSelfSigned implements "selfsigned FILE", which writes a key and a certificate for admin.test
// and 127.0.0.1 that expires soon.
func scriptSelfSigned(ts *testscript.TestScript, _ bool, args []string) {
	public, private, err := ed25519.GenerateKey(nil)
	ts.Check(err)
	template := &x509.Certificate{
		DNSNames: []string{"admin.test"}, IPAddresses: []net.IP{{127, 0, 0, 1}},
		NotBefore: time.Now().Add(-24 * time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	ts.Check(err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	ts.Check(err)
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), text, 0o600))
}
