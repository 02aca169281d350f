package node

// serve.go runs a node through its phases:
//
//	starting: the data directory is locked, the admin API responds, the other components are created
//	serving:  listeners are open and /readyz returns 200
//	draining: the context of Run has ended; /readyz returns 503, requests in flight finish

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"edgecdn/admin"
	"edgecdn/config"
	"edgecdn/internal/handover"
	"edgecdn/node/datadir"
	"edgecdn/node/memory"
)

// serve runs the node until ctx ends and shutdown is complete.
func (n *node) serve(ctx context.Context, cfg *config.Config, file string, hangups <-chan os.Signal) (err error) {
	if err := setLevel(n.logLevel, cfg.Log.Level); err != nil {
		return err
	}
	n.logConfigWarnings(cfg)
	if n.dataDir, err = n.acquireDataDir(ctx, cfg); err != nil {
		return err
	}
	defer n.dataDir.Release()
	n.restarts.sockets.Track(datadir.LockHandoverKey, n.dataDir.LockFile)
	if n.restarts.mailbox, err = handover.OpenMailbox(&n.restarts.sockets); err != nil {
		return err
	}
	defer n.restarts.mailbox.Close()
	n.state.startedAt = time.Now()
	n.reloader = config.NewReloader(file, cfg, n.checkConfig, n.applyUnlessReplaced)
	n.tasks = newTasks()
	if n.restarts.predecessor == nil {
		err = n.start(cfg)
	} else {
		err = n.takeOver(ctx, cfg)
	}
	if err == nil {
		run := n.run
		if n.dnsOnly {
			run = n.runDNSOnly
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(n.tasks.ctx, cancel)()
		err = run(ctx, cfg, hangups)
	}
	return errors.Join(err, n.tasks.stop(), n.close())
}

// run serves until ctx ends or a new process takes over, and then drains.
func (n *node) run(ctx context.Context, cfg *config.Config, hangups <-chan os.Signal) error {
	n.restoreState()
	n.sites.SetRestrictions(func(name string) string { return n.routes.current().Restrictions(name) })
	n.beginRejoining()
	t := n.tasks
	t.requestTasks.start(n.store.Run, n.view.Run, n.origin.Run, n.streams.Run, n.runPeers, n.watchLimits, n.guardMemory,
		memory.ReleaseAfterBursts)
	t.cluster.start(n.cache.Purges().Run, n.purges.Run, n.invalidations.Run, n.replicator.Run, n.runCluster, n.serveView)
	if n.cluster != nil {
		t.cluster.start(n.selfProber().run)
	}
	t.stateWriters.start(n.sites.Run, n.certs.Run, n.preloader.Run, n.receiveInvalidations)
	t.requestTasks.start(n.history.Run, n.watchCoverage)
	t.cluster.start(n.history.WatchProblems, n.serveHistory, n.checkPublicAddresses)
	t.logs.start(n.logSender.Run)
	commands := n.beginServing(hangups)
	t.stateWriters.start(n.notifier.Run)
	n.announceReady(cfg)

	// The drain begins only after handleRestarts has returned, so that it never overlaps a handover.
	accepting, drain := context.WithCancel(context.Background())
	defer drain()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	served := make(chan error, 1)
	go func() {
		err := n.server.Run(accepting)
		if err != nil {
			cancel()
		}
		served <- err
	}()
	err := n.handleRestarts(ctx, commands)
	drain()
	err = errors.Join(err, <-served)
	n.drainPeers(t.ctx)
	n.proxy.Close()
	n.cache.Close() // ends the fills that have no client left
	n.images.Close()
	if !n.dataDir.Shared {
		n.stopPredecessors()
		n.sendLastLogs()
		n.warnOfUnreplicatedSites(t.ctx)
	}
	return err
}

// beginServing completes startup, for both full and DNS-only nodes.
func (n *node) beginServing(hangups <-chan os.Signal) *restartSocket {
	commands := n.listenForRestarts()
	n.restarts.sockets.CloseUnused()
	if n.restarts.predecessor != nil { // a start has already done this
		n.recordAdminAddr()
	}
	_ = n.dataDir.AllocatePurgeHead() // a restart checks again
	n.state.setPhase(phaseServing)
	n.announcePhase()
	n.tasks.dns.start(n.runDNS)
	n.tasks.stateWriters.start(n.watchConfig, func(ctx context.Context) error { return n.handleSIGHUP(ctx, hangups) })
	if n.restarts.predecessor != nil { // started late, so health checks never see the phase starting
		n.tasks.admin.start(n.admin.Run)
	}
	if n.dns == nil { // otherwise runDNS calls it, once it can answer
		n.tellPredecessorToDrain()
	}
	return commands
}

// recordAdminAddr lets commands find the node through its data directory. A full disk must not prevent serving.
func (n *node) recordAdminAddr() {
	if err := n.dataDir.WriteAdminAddr(n.admin.Addr()); err != nil {
		n.log.Warn("cannot write the admin address to the data directory: pass --admin to commands", "err", err)
	}
}

// close releases the resources that the start acquired. It also works if that failed partway.
func (n *node) close() error {
	if reserved := n.restarts.storeStartup.Reserved; reserved != nil {
		reserved.Close()
	}
	if n.server != nil {
		n.server.Close()
	}
	if n.streams != nil {
		n.streams.Close()
	}
	if n.dns != nil {
		n.dns.Close()
	}
	if n.origin != nil {
		n.origin.Close()
	}
	var errs []error
	if n.cluster != nil {
		errs = append(errs, n.cluster.Close())
	}
	if n.invalidations != nil {
		n.invalidations.Close()
	}
	if n.store != nil {
		if err := n.store.Close(); err != nil {
			errs = append(errs, fmt.Errorf("close the store: %w", err))
		}
	}
	if n.purges != nil {
		errs = append(errs, n.purges.Close())
	}
	return errors.Join(errs...)
}

// announceReady logs the node's addresses and notifies the service manager that the node is ready.
func (n *node) announceReady(cfg *config.Config) {
	http, https := n.server.Addresses()
	attrs := []any{"version", n.version, "http", http, "https", https, "data", cfg.Data}
	if addr := n.admin.Addr(); addr != "" {
		attrs = append(attrs, "admin", addr)
		if len(cfg.Admin.Tokens) == 0 {
			attrs = append(attrs, "token_file", filepath.Join(cfg.Data, admin.TokenFile))
		}
	}
	n.log.Info("serving", attrs...)
	warnIfFileLimitLow(cfg, n.log)
	if err := notifyServiceManager("READY=1"); err != nil {
		n.log.Warn("cannot notify the service manager that the node is ready", "err", err)
	}
	if IsTerminal(os.Stderr) {
		_, _ = n.logWriter.Write([]byte(exampleCommands(cfg.Data, http, https, n.admin.Addr()))) // never fails
	}
}

// exampleCommands returns example commands to try on a node that has just started.
func exampleCommands(data string, http, https []string, admin string) string {
	var b strings.Builder
	b.WriteString("\nTry:\n\n")
	for _, addr := range http {
		if strings.HasPrefix(addr, "unix:") {
			continue
		}
		fmt.Fprintf(&b, "  edge get --repeat 2 http://%s/\n", datadir.DialAddress(addr))
	}
	for _, addr := range https {
		if strings.HasPrefix(addr, "unix:") {
			continue
		}
		fmt.Fprintf(&b, "  edge get --repeat 2 --http3 --data %s https://%s/\n", data, datadir.DialAddress(addr))
	}
	if admin != "" {
		fmt.Fprintf(&b, "  edge status --data %s\n", data)
		fmt.Fprintf(&b, "\nThe dashboard is at http://%s/. Sign in with the token in admin.token.\n", datadir.DialAddress(admin))
	}
	b.WriteString("\nPress Ctrl-C to stop.\n\n")
	return b.String()
}
