// Command demo is `make run`. It starts the sample origin and three nodes on loopback, shows and
// checks what they do, and keeps them running until it is interrupted.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"github.com/alecthomas/kong"
)

const description = `Starts the sample origin and three nodes on loopback, and keeps them running until interrupted.
If you stop one of them, the others continue.

It runs the programs edge and origin from its own directory. The variables HTTP, HTTPS, ADMIN (each HOST:PORT) and
DATA configure the first node, and ORIGIN is the sample origin's address.`

func main() {
	kong.Parse(&struct{}{}, kong.Name("demo"), kong.Description(description))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := run(ctx, os.Stdout); ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, "run:", err)
		os.Exit(1)
	}
	fmt.Println("\nStopped.")
}

// demo is the running cluster.
type demo struct {
	*layout
	binDir string // the directory of the edge and origin binaries
	out    io.Writer

	originProgram *program
	nodePrograms  []*program // in the order of nodes
}

// run returns when ctx is done or something fails, after all processes have exited.
func run(ctx context.Context, out io.Writer) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	l, err := planLayout(os.Getenv)
	if err != nil {
		return err
	}
	lock, err := l.prepare()
	if err != nil {
		return err
	}
	defer lock.Close()

	d := &demo{layout: l, binDir: filepath.Dir(self), out: out}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var isShown atomic.Bool // until then, every program is needed
	running := &processes{logDir: l.logs()}
	running.onExit = func(p *program, exit error) {
		if !isShown.Load() {
			fail(exit)
		} else if ctx.Err() == nil {
			fmt.Fprintf(out, "\n%s has ended (%v), and the rest keeps running. To start it again:\n  %s\n",
				p.title, p.cmd.ProcessState, p.commandLine())
		}
	}
	defer running.stop()
	d.originProgram = &program{title: "The origin", log: "origin"}
	d.originProgram.cmd = d.command(context.Background(), "origin", "--listen", l.origin)
	err = running.start(d.originProgram)
	for _, n := range l.nodes {
		serve := d.command(context.Background(), "edge", "serve", "--config", l.config())
		p := &program{title: "Node " + n.name, log: n.log, cmd: serve, variables: l.variables(n)}
		d.nodePrograms = append(d.nodePrograms, p)
		err = errors.Join(err, running.start(p))
	}
	if err != nil {
		return err
	}
	if err := d.runSteps(ctx); err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w\nThe logs are in %s. To start without the state of earlier runs: make run DATA=NEW_DIRECTORY", err, l.logs())
	}
	if ctx.Err() == nil {
		isShown.Store(true)
		d.printNextSteps()
	}
	<-ctx.Done()
	return context.Cause(ctx)
}
