package node

// The old process's side of a restart; takeover.go is the other. Both processes serve for a while,
// but only one uses the data directory.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"edgecdn/config"
	"edgecdn/internal/handover"
	"edgecdn/internal/listen"
)

// drainingProcessesMax limits the old processes that are still finishing requests.
const drainingProcessesMax = 8

type restarts struct {
	program     string
	signals     <-chan os.Signal
	sockets     listen.Sockets
	predecessor *handover.Predecessor
	inherited   handover.State
	failures    atomic.Uint64

	// mu keeps a reload from binding an address that the successor has not been given.
	mu        sync.Mutex
	successor *handover.Successor
}

// followRestarts returns when ctx ends or a new process has taken over.
func (n *node) followRestarts(ctx context.Context, commands *restartSocket) error {
	defer commands.close()
	for {
		reply := func(Restarted, error) {}
		select {
		case <-ctx.Done():
			return nil
		case <-n.restarts.signals:
		case reply = <-commands.requests:
		}
		next, err := n.startSuccessor(ctx)
		if err != nil {
			n.restarts.failures.Add(1)
			n.log.Error("restart failed: this process keeps serving", "err", err)
			reply(Restarted{}, fmt.Errorf("the running node is unchanged: %w", err))
			continue
		}
		commands.close() // further commands wait for the new process
		n.log.Info("restart: handing over", "pid", next.Process.Pid, "version", next.Version)
		if err = next.Release(ctx, n.handOver()); err != nil {
			_ = next.Process.Signal(syscall.SIGTERM) // if it still runs, the node was told to stop
			err = fmt.Errorf("the new process failed after the handover, so the node stops: %w", err)
		}
		n.tasks.dns.cancel()
		reply(Restarted{PID: next.Process.Pid, Version: next.Version}, err)
		return err
	}
}

// startSuccessor does the part of a restart that can be undone.
func (n *node) startSuccessor(ctx context.Context) (*handover.Successor, error) {
	r := &n.restarts
	if os.Getpid() == 1 {
		return nil, errors.New("edge is process 1, so its container would stop: use a rolling update")
	}
	if r.predecessor.Draining() >= drainingProcessesMax {
		return nil, fmt.Errorf("%d old processes are still finishing requests: try again after server.limits.drain_timeout", drainingProcessesMax)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	next, err := handover.Start(ctx, r.program, &r.sockets)
	if err != nil {
		return nil, err
	}
	if err := notify("MAINPID=" + strconv.Itoa(next.Process.Pid)); err != nil {
		next.Abort()
		return nil, fmt.Errorf("notify the service manager: %w", err)
	}
	r.successor = next
	return next, nil
}

func (n *node) applyUnlessReplaced(next *config.Config) error {
	n.restarts.mu.Lock()
	defer n.restarts.mu.Unlock()
	if n.restarts.successor != nil {
		return errors.New("the node is restarting: try again")
	}
	return n.apply(next)
}

// handOver stops accepting connections, writing to the data directory and taking part in the
// cluster. Steps that may be slow come first, while clients are still accepted.
func (n *node) handOver() (state handover.State) {
	defer n.data.handOver()
	n.admin.HandOver()
	n.tasks.admin.stop()
	n.tasks.writers.stop()
	if n.dnsOnly {
		return state
	}
	state.TicketKeys, state.TicketsRotated = n.server.Tickets()
	state.Drained = n.state.drained.Load()
	n.streams.HandOver()
	n.server.HandOver()
	if n.cluster != nil {
		state.Alone = !heardFromPeers(n.cluster.Members())
		n.cluster.HandOver()
	}
	n.cache.Retire()
	n.tasks.cluster.stop()
	if err := errors.Join(n.store.HandOver(), n.purges.Close()); err != nil {
		n.log.Error("restart: cannot close the store cleanly; the new process will recover it", "err", err)
	}
	return state
}

func (emit emitter) restarts(r *restarts) {
	emit.counter("edge_restart_failures_total", "Restarts that failed or were refused while this process kept serving.", r.failures.Load())
	emit.gauge("edge_restart_draining_processes", "Old processes that are still finishing requests.", float64(r.predecessor.Draining()))
}
