package main

// processes.go starts and stops the programs.

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// stopTimeout is the delay between SIGTERM and SIGKILL. Killing a node does not damage its data.
	// Without it, the last node would wait longer for peers to learn that it is leaving.
	stopTimeout = time.Second
	tailLines   = 10
)

// command prepares a program to run without the user's EDGE_ variables. With EDGE_ADMIN set, the demo's
// purge would go to a real cluster.
func (d *demo) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(d.binDir, program), args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "EDGE_") })
	return cmd
}

// program is the origin or a node.
type program struct {
	title, log string
	cmd        *exec.Cmd
	variables  []string // NAME=VALUE
}

// commandLine returns a shell command that starts the program.
func (p *program) commandLine() string {
	var words []string
	for _, variable := range p.variables {
		name, value, _ := strings.Cut(variable, "=")
		words = append(words, name+"="+shellQuote(value))
	}
	for _, argument := range p.cmd.Args {
		words = append(words, shellQuote(argument))
	}
	return strings.Join(words, " ")
}

// processes are the programs that run in the background.
type processes struct {
	logDir          string                // the directory for their output
	onExit          func(*program, error) // called when a program exits
	done            sync.WaitGroup
	processGroupIDs []int
}

// start runs a program in its own process group, which Ctrl-C does not reach.
func (p *processes) start(started *program) error {
	name, cmd := started.log, started.cmd
	cmd.Env = append(cmd.Env, started.variables...)
	log, err := os.Create(filepath.Join(p.logDir, name+".log"))
	if err != nil {
		return err
	}
	// With a writer that is not a file, Wait also waits for the successor of an `edge restart`.
	cmd.Stdout = io.MultiWriter(log)
	cmd.Stderr = cmd.Stdout
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	if err := cmd.Start(); err != nil {
		log.Close()
		return err
	}
	p.processGroupIDs = append(p.processGroupIDs, cmd.Process.Pid)
	p.done.Go(func() {
		defer log.Close()
		cmd.Wait()
		const format = "%s exited unexpectedly (%v). The last lines of %s:\n%s"
		p.onExit(started, fmt.Errorf(format, name, cmd.ProcessState, log.Name(), tail(log.Name())))
	})
	return nil
}

// stop returns when all programs have exited.
func (p *processes) stop() {
	p.signal(syscall.SIGTERM)
	kill := time.AfterFunc(stopTimeout, func() { p.signal(syscall.SIGKILL) })
	defer kill.Stop()
	p.done.Wait()
}

func (p *processes) signal(s syscall.Signal) {
	for _, group := range p.processGroupIDs {
		syscall.Kill(-group, s)
	}
}

// tail returns the last lines of a log.
func tail(name string) []byte {
	file, err := os.Open(name)
	if err != nil {
		return nil
	}
	defer file.Close()
	file.Seek(-16<<10, io.SeekEnd) // fails for a shorter file, which is read whole
	text, _ := io.ReadAll(file)
	lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
	return bytes.Join(lines[max(0, len(lines)-tailLines):], []byte("\n"))
}
