package images

// process.go gives one worker a job, and kills it at the job's limits.

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"
)

// watchInterval is how often the memory of a busy worker is read. The encoder's need depends on the pixels, so no
// estimate is safe.
const watchInterval = 10 * time.Millisecond

var errTimeout = errors.New("the worker got too little CPU time")

// process is a worker.
type process struct {
	cmd    *exec.Cmd
	input  io.Writer
	output io.Reader
	stderr bytes.Buffer  // a line, if it fails; read it after exited
	exited chan struct{} // closed by wait

	// The pool's lock guards these.
	idleTimer  *time.Timer
	countedCPU time.Duration
}

// startProcess starts a worker, which is killed when ctx ends. The caller must call wait.
func startProcess(ctx context.Context) (p *process, err error) {
	// This path names the running program even after an upgrade has replaced its file.
	p = &process{cmd: exec.CommandContext(ctx, "/proc/self/exe", WorkerFlag), exited: make(chan struct{})}
	p.cmd.Args[0] = "edge"
	p.cmd.Env = []string{"GOMAXPROCS=1", "GOTRACEBACK=none"} // the node's environment may have secrets
	p.cmd.Stderr = &p.stderr
	p.input, err = p.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	p.output, err = p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	return p, p.cmd.Start()
}

// wait waits for the worker's end, and returns its CPU time.
func (p *process) wait() time.Duration {
	defer close(p.exited)
	_ = p.cmd.Wait() // a job that is running reports the status
	if p.cmd.ProcessState == nil {
		return 0
	}
	return p.cmd.ProcessState.UserTime() + p.cmd.ProcessState.SystemTime()
}

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

func (p *process) kill() { _ = p.cmd.Process.Kill() } // it may have ended already

// run performs a job. After an error the worker has ended.
func (p *process) run(ctx context.Context, job Request, source io.Reader, w io.Writer) (Reply, error) {
	done, watched := make(chan struct{}), make(chan error)
	go func() {
		exceeded := p.watch(ctx, job.Memory, done)
		if exceeded != nil {
			p.kill()
		}
		watched <- exceeded
	}()
	reply, err := p.exchange(job, source, w)
	close(done)
	exceeded := <-watched
	if err == nil && exceeded == nil {
		return reply, nil
	}
	p.kill()
	<-p.exited
	switch {
	case exceeded != nil:
		return Reply{}, exceeded
	case p.cmd.ProcessState.ExitCode() == ExitTooSlow:
		return Reply{}, TooSlow
	}
	return Reply{}, fmt.Errorf("%w (worker: %v %.200q)", err, p.cmd.ProcessState, p.stderr.Bytes())
}

// exchange sends a job, and copies the result to w.
func (p *process) exchange(job Request, source io.Reader, w io.Writer) (reply Reply, err error) {
	if err := binary.Write(p.input, binary.NativeEndian, job); err != nil {
		return reply, err
	}
	if _, err := io.CopyN(p.input, source, job.Size); err != nil {
		return reply, err
	}
	if err := binary.Read(p.output, binary.NativeEndian, &reply); err != nil {
		return reply, err
	}
	_, err = io.CopyN(w, p.output, reply.Size)
	return reply, err
}

// watch returns why the job must end, or nil when it is done.
func (p *process) watch(ctx context.Context, budget int64, done <-chan struct{}) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeMax, errTimeout)
	defer cancel()
	tick := time.NewTicker(watchInterval)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
		}
		if p.privateMemory() > budget {
			return ErrLowMemory
		}
	}
}

// privateMemory returns the worker's resident bytes, without the program's file. It is 0 after the worker's end.
func (p *process) privateMemory() int64 {
	var mapped, resident, shared int64
	pages, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", p.cmd.Process.Pid))
	_, _ = fmt.Sscan(string(pages), &mapped, &resident, &shared)
	return (resident - shared) * int64(os.Getpagesize())
}
