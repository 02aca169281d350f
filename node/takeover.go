package node

// takeover.go is the new process's side of a restart; restart.go is the old process's side.

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"time"

	"edgecdn/admin"
	"edgecdn/cache"
	"edgecdn/cache/store"
	"edgecdn/cluster"
	"edgecdn/config"
	"edgecdn/dnsgeo"
	"edgecdn/internal/handover"
	"edgecdn/origin"
	"edgecdn/publish"
	"edgecdn/purge"
	"edgecdn/route"
	"edgecdn/server"
	"edgecdn/stream"
)

const (
	predecessorPollInterval = 20 * time.Millisecond
	// predecessorExitWait is how long a stopping node waits for recalled processes after its own
	// drain_timeout. Their timeout can start 2 s later.
	predecessorExitWait = 3 * time.Second
)

// acquireDataDir locks the data directory, or waits until the predecessor hands it over.
func (n *node) acquireDataDir(ctx context.Context, cfg *config.Config) (*dataDir, error) {
	r := &n.restarts
	if r.predecessor == nil {
		return lockDataDir(cfg.Data)
	}
	if err := r.predecessor.Receive(ctx, &r.sockets); err != nil {
		return nil, err
	}
	data, err := inheritDataDir(cfg.Data, &r.sockets)
	if err != nil {
		return nil, err
	}
	// The checks come last, because loading may take minutes.
	if err := n.preloadStore(ctx, cfg); err != nil {
		return nil, err
	}
	if err := errors.Join(n.preflight(cfg), data.checkOverwrite(), data.allocatePurgeHead()); err != nil {
		return nil, err
	}
	if err := admin.Preflight(cfg.Admin, cfg.Data, &r.sockets); err != nil {
		return nil, err
	}
	r.inheritedState, err = r.predecessor.Ready(ctx, handover.Identity{Version: n.version, Member: clusterIdentity(cfg)})
	return data, err
}

// preloadStore loads the disk index while the predecessor serves, if its release allows that.
func (n *node) preloadStore(ctx context.Context, cfg *config.Config) error {
	if n.dnsOnly {
		return nil
	}
	r := &n.restarts
	prepared, err := r.predecessor.RequestPreparation(ctx)
	if prepared {
		n.log.Info("restart: loading the disk index while the old process serves")
		r.preloaded = store.Preload(cfg.Store, throttleProgress(r.predecessor.ReportProgress), n.log)
		r.predecessor.ReportProgress()
	}
	return err
}

// preflight detects errors that would make the start fail, while the predecessor can still keep
// serving. Every check in open must be repeated here.
func (n *node) preflight(cfg *config.Config) error {
	sockets, quiet := &n.restarts.sockets, slog.New(slog.DiscardHandler)
	var errs []error
	if cfg.DNS != nil && len(cfg.DNS.Listen) > 0 {
		errs = append(errs, dnsgeo.Preflight(dnsConfig(cfg), sockets))
	}
	if n.dnsOnly {
		return errors.Join(errs...)
	}
	if cfg.Cluster.Enabled() {
		errs = append(errs, cluster.Preflight(n.clusterConfig(cfg)))
	}
	_, routesErr := route.NewTable(cfg.Hosts)
	origins, originsErr := origin.New(cfg.Origins, quiet)
	if originsErr == nil {
		origins.Close()
	}
	return errors.Join(append(errs, routesErr, originsErr,
		server.Preflight(cfg.Server, certsConfig(cfg), sockets), stream.Preflight(cfg.Streams, sockets),
		store.Preflight(cfg.Store), purge.Preflight(filepath.Join(cfg.Data, "purge")), preflightKeyRules(cfg.Data),
		publish.Preflight(filepath.Join(cfg.Data, "publish")))...)
}

// restoreState continues where the predecessor, if any, left off.
func (n *node) restoreState() {
	state := &n.restarts.inheritedState
	if len(state.TicketKeys) > 0 {
		n.server.InheritTicketKeys(state.TicketKeys, state.TicketsRotated)
		clear(state.TicketKeys)
	}
	if state.Drained {
		n.state.drainedByOperator.Store(true)
		n.server.Leave()
	}
}

// tellPredecessorToDrain lets the predecessor, if any, stop answering DNS queries and begin to drain.
func (n *node) tellPredecessorToDrain() {
	n.restarts.takeoverTime.Store(new(time.Now()))
	n.restarts.predecessor.ReportServing()
	n.restarts.predecessor.RequestExit(extendedDrainProcessesMax)
}

// stopPredecessors recalls all old processes and waits for them to exit, because they would keep the
// next start from binding the UDP ports. A recent one may still have part of its drain_timeout left.
func (n *node) stopPredecessors() {
	old := n.restarts.predecessor
	old.RequestExit(0)
	for old.DrainingCount() > 0 && n.server.DrainContext().Err() == nil {
		<-time.After(predecessorPollInterval)
	}
	for end := time.Now().Add(predecessorExitWait); old.DrainingCount() > 0 && time.Now().Before(end); {
		<-time.After(predecessorPollInterval)
	}
}

// receiveInvalidations applies the invalidations that old processes send with postInvalidation.
func (n *node) receiveInvalidations(ctx context.Context) error {
	if n.restarts.sockets.IsSimulated() { // a read from a real socket would stop the simulated clock
		return nil
	}
	return n.restarts.mailbox.Deliver(ctx, func(msg []byte) {
		n.cache.InvalidateFromPredecessor(cache.Invalidation{Kind: cache.InvalidationKind(msg[0]), Name: string(msg[1:])})
	})
}

// awaitPredecessors returns when no old process accepts requests any more. Until then they could
// serve a replaced version of a published site, or accept a password that a reload has revoked.
func (n *node) awaitPredecessors(ctx context.Context) error {
	for r := &n.restarts; r.predecessor.DrainingCount() > 0; {
		if since := r.takeoverTime.Load(); since != nil && time.Since(*since) > server.LastRequestWindow {
			break
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(predecessorPollInterval):
		}
	}
	return nil
}
