package e2e

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// transcriptPages are the pages whose console blocks TestReadme runs, in reading order.
var transcriptPages = []string{
	"../README.md", "../docs/tutorials/1-cache.md", "../docs/tutorials/2-publish.md", "../docs/tutorials/3-cluster.md",
	"../docs/guides/cors.md", "../docs/guides/images.md",
}

// mockImageServer is a line for the host of images.md, with which the sample origin answers like an image server.
const mockImageServer = `    rewrite: {to: "/_origin/respond?echo=Accept&header=Vary:Accept"}` + "\n"

var (
	fencedBlock = regexp.MustCompile("(?ms)^```(\\w+)\n(.*?)^```$")
	// fileComment matches the first line of a block that the reader should save to a file.
	fileComment = regexp.MustCompile(`^# (append to )?([\w.]+)\n`)
	// retryableCommand matches the commands that a reader may repeat until the cluster has converged.
	retryableCommand = regexp.MustCompile(`^(dig|edge nodes) |^curl .*\$RANDOM`)
	// edgeStartCommand matches a command that starts a node in the background. It captures the PoP,
	// which is also the name of the data directory.
	edgeStartCommand = regexp.MustCompile(`^(?:POP=(\w+) .* )?edge serve .*&$`)
)

// The README, the tutorials and the short guides work as written. One shell runs their commands,
// except sleep, in an empty network namespace, and each command must print the output that the page shows.
func TestReadme(t *testing.T) {
	for _, program := range []string{"curl", "dig", "openssl", "ip", "unshare"} {
		requireProgram(t, program)
	}
	source := t.TempDir()
	if err := os.Symlink(binDir, filepath.Join(source, "bin")); err != nil { // the result of make build
		t.Fatal(err)
	}
	sh := startShell(t)
	for i, page := range transcriptPages {
		dir := source
		if i > 0 {
			dir = t.TempDir()
		}
		if !t.Run(filepath.Base(page), func(t *testing.T) { sh.runPage(t, page, dir) }) {
			return
		}
	}
}

// docShell is the shell of a reader who follows the documentation.
type docShell struct {
	in      io.Writer
	out     *os.File
	scanner *bufio.Scanner
}

func startShell(t *testing.T) *docShell {
	t.Helper()
	isolated := []string{"--map-root-user", "--net", "--pid", "--kill-child"}
	if out, err := exec.Command("unshare", append(isolated, "true")...).CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: cannot create namespaces: %s", out)
	}
	out, written, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer written.Close()
	cmd := exec.Command("unshare", append(isolated, "bash")...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir()}
	cmd.Stdout, cmd.Stderr = written, written
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		out.Close()
	})
	sh := &docShell{in: in, out: out, scanner: bufio.NewScanner(out)}
	sh.expect(t, "ip link set lo up", "")
	return sh
}

// runPage saves the files of a page and runs its commands.
func (sh *docShell) runPage(t *testing.T, page, dir string) {
	sh.expect(t, "cd '"+dir+"'", "")
	defer func() {
		if t.Failed() {
			logs, _ := sh.run(t, "kill -KILL $(jobs -p); wait; tail -n 15 *.log")
			t.Log(logs)
		}
	}()
	addedLine := ""
	if filepath.Base(page) == "images.md" {
		const startOrigin = "origin >origin.log 2>&1 &"
		sh.expect(t, startOrigin, "")
		sh.awaitStart(t, startOrigin)
		addedLine = mockImageServer
	}
	commands := 0
	for _, block := range fencedBlock.FindAllStringSubmatch(readText(t, page), -1) {
		text := block[2]
		if m := fileComment.FindStringSubmatch(text); m != nil {
			file := filepath.Join(dir, m[2])
			if m[1] != "" {
				text = readText(t, file) + text
			}
			writeFile(t, file, text+addedLine)
		}
		if block[1] != "console" {
			continue
		}
		starting := false
		for _, step := range strings.Split("\n"+text, "\n$ ")[1:] {
			command, shown, _ := strings.Cut(step, "\n")
			isPause := strings.HasPrefix(command, "sleep ")
			startsServer := strings.HasSuffix(command, "&")
			if starting && !isPause && !startsServer {
				t.Errorf("want a sleep before %q: if the block is pasted, its servers have not started", command)
			}
			starting = startsServer
			if command != "make build" && !isPause { // TestNewcomer runs make, and awaitStart replaces a pause
				commands++
				sh.expect(t, command, shown)
				sh.awaitStart(t, command)
			}
		}
	}
	if commands == 0 {
		t.Error("the page has no commands")
	}
	if left, _ := sh.run(t, "jobs -pr"); strings.TrimSpace(left) != "" {
		t.Errorf("the page leaves processes running: %s", left)
	}
}

// expectedOutputPattern returns a pattern that matches output containing the lines of shown, in order.
// In these lines, "..." matches any text, and a space matches one or more spaces.
func expectedOutputPattern(shown string) *regexp.Regexp {
	var lines []string
	for line := range strings.Lines(shown) {
		words := regexp.QuoteMeta(strings.Join(strings.Fields(line), " "))
		lines = append(lines, `^ *`+strings.NewReplacer(` \.\.\. `, ` (.* )?`, `\.\.\.`, `.*`, " ", " +").Replace(words)+`\s*$`)
	}
	return regexp.MustCompile(`(?m)` + strings.Join(lines, `(?s:.*)`))
}

// expect runs a command, which must succeed and print the lines shown.
func (sh *docShell) expect(t *testing.T, command, shown string) {
	t.Helper()
	want := expectedOutputPattern(shown)
	var out string
	var ok bool
	defer func() { t.Logf("$ %s\n%s", command, out) }()
	eventually(t, command+" prints\n"+shown, func() bool {
		out, ok = sh.run(t, command)
		ok = ok && want.MatchString(out)
		return ok || !retryableCommand.MatchString(command)
	})
	if !ok {
		t.Fatalf("%s failed, or did not print\n%s", command, shown)
	}
}

// awaitStart waits until a server that command started is up. This replaces the page's sleep, which
// a busy machine can exceed.
func (sh *docShell) awaitStart(t *testing.T, command string) {
	t.Helper()
	var check string
	switch m := edgeStartCommand.FindStringSubmatch(command); {
	case m != nil && m[1] != "":
		check = "edge healthcheck --data " + m[1]
	case m != nil:
		check = "edge healthcheck --ready"
	case strings.HasPrefix(command, "origin "):
		check = "curl -sf http://127.0.0.1:9000/_origin/stats"
	default:
		return
	}
	eventually(t, check, func() bool {
		_, ok := sh.run(t, check)
		return ok
	})
}

// run returns the output of a command, and whether it succeeded.
func (sh *docShell) run(t *testing.T, command string) (string, bool) {
	t.Helper()
	const marker = "exit status of the command: "
	fmt.Fprintf(sh.in, "%s\nprintf '\\n%s%%d\\n' $?\n", command, marker)
	sh.out.SetReadDeadline(time.Now().Add(2 * waitTimeout))
	var out strings.Builder
	for sh.scanner.Scan() {
		if status, done := strings.CutPrefix(sh.scanner.Text(), marker); done {
			return out.String(), status == "0"
		}
		out.WriteString(sh.scanner.Text() + "\n")
	}
	t.Fatalf("%s did not finish: %v\n%s", command, sh.scanner.Err(), out.String())
	return "", false
}
