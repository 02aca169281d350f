package node

// The life of a node, from its configuration to the last goroutine.
//
//	starting: the data directory is ours, operators are answered, all else is made
//	serving:  listeners are open and /readyz says 200
//	draining: the context of Run has ended; /readyz says 503, requests in flight finish

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"edgecdn/admin"
	"edgecdn/config"
)

// serve runs the node until ctx ends and everything is gone.
func (n *node) serve(ctx context.Context, cfg *config.Config, file string, hangups <-chan os.Signal) (err error) {
	if err := setLevel(n.level, cfg.Log.Level); err != nil {
		return err
	}
	n.warn(cfg)
	data, err := claim(cfg.Data)
	if err != nil {
		return err
	}
	defer data.release()
	n.state.started = time.Now()
	n.reloader = config.NewReloader(file, cfg, n.check, n.apply)
	if err := n.openAdmin(cfg); err != nil {
		return err
	}

	// What others need during a drain runs until it is over; what fails ends the rest.
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	group, background := errgroup.WithContext(background)
	group.Go(func() error { return n.admin.Run(background) })
	group.Go(func() error { return n.watchLimits(background) })

	err = n.open(cfg)
	if err == nil {
		if err := data.publish(n.admin.Addr()); err != nil { // a full disk: no reason not to serve
			n.log.Warn("commands do not find this node by its data directory: give them --admin", "err", err)
		}
		group.Go(func() error { return n.store.Run(background) })
		group.Go(func() error { return n.cache.Purges().Run(background) })
		group.Go(func() error { return n.view.Run(background) })
		group.Go(func() error { return n.serveView(background) })
		group.Go(func() error { return n.origin.Run(background) })
		group.Go(func() error { return n.streams.Run(background) })
		group.Go(func() error { return n.sites.Run(background) })
		group.Go(func() error { return n.certs.Run(background) })
		group.Go(func() error { return n.preloader.Run(background) })
		group.Go(func() error { return n.purges.Run(background) })
		group.Go(func() error { return n.spread.Run(background) })
		group.Go(func() error { return n.runCluster(background) })
		group.Go(func() error { return n.runPeers(background) })
		group.Go(func() error { return n.runDNS(background) })
		group.Go(func() error { return n.probeSelf(background) })
		group.Go(func() error { return n.guardMemory(background) })
		group.Go(func() error { return releaseMemory(background) })
		group.Go(func() error { return n.followConfig(background) })
		group.Go(func() error { return n.followHangups(background, hangups) })
		n.state.enter(serving)
		n.tellPhase()
		n.announce(cfg)
		serving, cancel := context.WithCancel(ctx)
		defer context.AfterFunc(background, cancel)()
		err = n.server.Run(serving)
		n.drainPeers(background)
		n.proxy.Close()
		n.cache.Close() // fills that nobody waits for any more
		n.warnOfLastCopies(background)
	}
	stop()
	return errors.Join(err, group.Wait(), n.close())
}

// close gives back what open took, all of it or, where it failed, what it got.
func (n *node) close() error {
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

// announce says where the node is to be found.
func (n *node) announce(cfg *config.Config) {
	http, https := n.server.Addresses()
	attrs := []any{"version", n.version, "http", http, "https", https, "data", cfg.Data}
	if addr := n.admin.Addr(); addr != "" {
		attrs = append(attrs, "admin", addr)
		if len(cfg.Admin.Tokens) == 0 {
			attrs = append(attrs, "token_file", filepath.Join(cfg.Data, admin.TokenFile))
		}
	}
	n.log.Info("serving", attrs...)
	warnOfFiles(cfg, n.log)
	if err := notify("READY=1"); err != nil {
		n.log.Warn("the service manager was not told that the node serves", "err", err)
	}
	if IsTerminal(os.Stderr) {
		_, _ = n.lines.Write([]byte(hints(cfg.Data, http, https, n.admin.Addr()))) // never fails
	}
}

// hints says what to try with a node that has just started.
func hints(data string, http, https []string, admin string) string {
	var b strings.Builder
	b.WriteString("\nTry:\n\n")
	for _, addr := range http {
		if strings.HasPrefix(addr, "unix:") {
			continue
		}
		fmt.Fprintf(&b, "  edge get --repeat 2 http://%s/\n", reachable(addr))
	}
	for _, addr := range https {
		if strings.HasPrefix(addr, "unix:") {
			continue
		}
		fmt.Fprintf(&b, "  edge get --repeat 2 --http3 --data %s https://%s/\n", data, reachable(addr))
	}
	if admin != "" {
		fmt.Fprintf(&b, "  edge status --data %s\n", data)
		fmt.Fprintf(&b, "\nThe live page is at http://%s/ and asks for the token in admin.token.\n", reachable(admin))
	}
	b.WriteString("\nCtrl-C stops.\n\n")
	return b.String()
}
