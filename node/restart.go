package node

// restart.go is the old process's side of a restart; takeover.go is the new process's side. Both
// processes serve for a while, but only one uses the data directory, except to add history and access logs.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"edgecdn/cache"
	"edgecdn/cache/store"
	"edgecdn/cluster"
	"edgecdn/config"
	"edgecdn/dnsgeo"
	"edgecdn/internal/handover"
	"edgecdn/internal/inplace"
	"edgecdn/internal/listen"
	"edgecdn/purge"
)

const (
	// drainingProcessesMax limits the old processes that are still finishing requests.
	drainingProcessesMax = 8
	// extendedDrainProcessesMax is how many of the newest old processes may drain for longer than
	// drain_timeout. With this limit, long downloads never cause a restart to be refused, and hold at
	// most one more memory tier.
	extendedDrainProcessesMax = 4
)

type restartState struct {
	executablePath  string
	signals         <-chan os.Signal
	sockets         listen.Sockets
	predecessor     *handover.Predecessor
	inheritedState  handover.State
	storeStartup    store.Startup
	preloadedPurges *purge.Preloaded
	mailbox         *handover.Mailbox // for invalidations and purges
	failures        atomic.Uint64

	takeoverTime      atomic.Pointer[time.Time]     // when the predecessor was told to drain
	handedOver        atomic.Bool                   // purges no longer reach this process
	membersAtHandover atomic.Pointer[[]dnsgeo.Node] // the members at the handover, for DNS answers after it

	// mu keeps a reload from binding an address that the successor has not been given.
	mu        sync.Mutex
	successor *handover.Successor
}

// handleRestarts handles restart requests until ctx ends or a new process has taken over. After a
// takeover, this process may drain beyond drain_timeout until ctx ends or a later process recalls it.
func (n *node) handleRestarts(ctx context.Context, commands *restartSocket) error {
	defer commands.close()
	for {
		reply := func(RestartResult, error) {}
		select {
		case <-ctx.Done():
			n.dataDir.RecordStop() // before the drain, which a second signal may cut short
			return nil
		case <-n.restarts.signals:
		case reply = <-commands.requests:
		}
		attempt, endAttempt := context.WithCancel(ctx)
		next, err := n.startSuccessor(attempt)
		if err != nil {
			endAttempt()
			n.restarts.failures.Add(1)
			n.log.Error("restart failed: this process keeps serving", "err", err)
			reply(RestartResult{}, fmt.Errorf("the running node is unchanged: %w", err))
			continue
		}
		commands.close() // further commands wait for the new process
		n.log.Info("restart: handing over", "pid", next.Process.Pid, "version", next.Version)
		overtime, endOvertime := context.WithCancel(context.Background())
		if err = next.Release(ctx, n.handOver(overtime, next.Identity)); err != nil {
			endOvertime()
			_ = next.Process.Signal(syscall.SIGTERM) // if it still runs, the node is being stopped
			err = fmt.Errorf("the new process failed after the handover, so the node stops: %w", err)
		} else {
			go func() {
				defer endOvertime()
				next.AwaitExitRequest(ctx)
			}()
		}
		endAttempt()
		n.tasks.dns.cancel()
		reply(RestartResult{PID: next.Process.Pid, Version: next.Version}, err)
		return err
	}
}

// startSuccessor does the part of a restart that can be undone. Ending ctx undoes its effect on the store.
func (n *node) startSuccessor(ctx context.Context) (*handover.Successor, error) {
	r := &n.restarts
	if err := handover.CheckSupervisor(); err != nil {
		return nil, err
	}
	if r.predecessor.DrainingCount() >= drainingProcessesMax {
		return nil, fmt.Errorf("%d old processes are still finishing requests: try again after server.limits.drain_timeout", drainingProcessesMax)
	}
	if err := n.reloader.CheckNewSiteFiles(); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	next, err := handover.Start(ctx, r.executablePath, &r.sockets, cacheDirectories(n.reloader.Current()), func() {
		if !n.dnsOnly {
			n.store.PrepareHandOver(ctx)
		}
	})
	writing := inplace.CheckAll() // the new process cannot see writes that began before it
	if err != nil {
		return nil, cmp.Or(writing, err)
	}
	if err := cmp.Or(writing, n.checkNameIsFree(next.Member)); err != nil {
		next.Abort()
		return nil, err
	}
	if err := notifyServiceManager("MAINPID=" + strconv.Itoa(next.Process.Pid)); err != nil {
		next.Abort()
		return nil, fmt.Errorf("notify the service manager: %w", err)
	}
	r.successor = next
	return next, nil
}

// checkNameIsFree refuses the identity of another running member. The new process would go out of service.
func (n *node) checkNameIsFree(identity string) error {
	if n.cluster == nil {
		return nil
	}
	own := n.reloader.Current()
	for _, m := range n.cluster.Members() {
		running := !m.Self && m.StreamUp && m.Status != cluster.Left
		if running && identity == memberIdentity(own.Cluster.Label, m.Name) {
			return fmt.Errorf("node: %q is the name of the running node at %s: restore %q", m.Name, m.Address, own.Node)
		}
	}
	return nil
}

func (n *node) applyUnlessReplaced(next *config.Config) error {
	n.restarts.mu.Lock()
	defer n.restarts.mu.Unlock()
	if n.restarts.successor != nil {
		return config.ErrRestarting
	}
	return n.apply(next)
}

// handOver stops accepting connections, writing to the data directory and taking part in the
// cluster. Steps that may be slow come first, while clients are still accepted.
func (n *node) handOver(drainExtension context.Context, next handover.Identity) (state handover.State) {
	defer n.dataDir.HandOver()
	n.tasks.logs.stop() // it lets a delivery finish
	n.admin.HandOver()
	n.tasks.admin.stop()
	n.tasks.stateWriters.stop()
	if n.dnsOnly {
		return state
	}
	state.TicketKeys, state.TicketsRotated = n.server.TicketKeys()
	state.Drained = n.state.drainedByOperator.Load()
	n.streams.HandOver()
	n.server.HandOver(drainExtension)
	sameMember := n.cluster != nil && next.Member == clusterIdentity(n.reloader.Current())
	if n.cluster != nil {
		state.Alone = !allPeersReported(n.cluster.Members())
		n.restarts.membersAtHandover.Store(new(n.membersAsDNSNodes()))
		if sameMember { // with a new identity, the old member must leave
			n.cluster.HandOver()
		}
	}
	state.Copying = new(n.sitesNotReadyReason() != "" || n.copyingCertificates())
	n.history.HandOver()
	n.restarts.handedOver.Store(true)
	n.cache.Retire(n.postInvalidation)
	n.tasks.cluster.stop()
	state.CaughtUp = sameMember && n.state.outOfServiceReason.Load() == nil && n.replicator.CaughtUp()
	n.invalidations.Close()
	if err := errors.Join(n.store.HandOver(), n.purges.Close()); err != nil {
		n.log.Error("restart: cannot close the store cleanly; the new process will recover it", "err", err)
	}
	return state
}

// clusterIdentity returns the node's identity in its cluster, or "" without a cluster.
func clusterIdentity(cfg *config.Config) string {
	if !cfg.Cluster.Enabled() {
		return ""
	}
	return memberIdentity(cfg.Cluster.Label, cfg.Node)
}

func memberIdentity(label, name string) string { return label + "/" + name }

// postInvalidation sends an invalidation by an unsafe request to the new process, as one byte for the
// kind followed by the name.
func (n *node) postInvalidation(v cache.Invalidation) {
	if err := n.restarts.mailbox.Post(append([]byte{byte(v.Kind)}, v.Name...)); err != nil {
		n.log.Warn("restart: cannot pass an invalidation to the new process, which may serve an outdated response", "err", err)
	}
}
