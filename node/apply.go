package node

// How a changed configuration reaches all packages: all are asked, then all take it.

import (
	"context"
	"errors"
	"os"

	"edgecdn/config"
	"edgecdn/internal/machine"
	"edgecdn/origin"
	"edgecdn/route"
)

// check tells whether every package would take the configuration.
func (n *node) checkConfig(next *config.Config) error {
	if n.state.current() == starting {
		return errors.New("the node is still starting: try again when it is ready")
	}
	if n.server == nil { // DNS alone
		return n.admin.Check(next.Admin)
	}
	table, err := route.NewTable(next.Hosts)
	if n.cluster != nil {
		err = errors.Join(err, n.cluster.Check(n.clusterConfig(next)))
	}
	err = errors.Join(err, n.store.Check(next.Store), n.server.Check(next.Server), n.certs.Check(certsConfig(next)), n.admin.Check(next.Admin))
	if err == nil {
		n.checked.Store(&checkedRoutes{next, table})
	}
	return err
}

// checkedRoutes carries the table from check to apply: compiling thousands of hosts takes a second.
type checkedRoutes struct {
	cfg   *config.Config
	table *route.Table
}

func (n *node) routeTableFor(next *config.Config) (*route.Table, error) {
	if checked := n.checked.Swap(nil); checked != nil && checked.cfg == next {
		return checked.table, nil
	}
	return route.NewTable(next.Hosts)
}

// apply has every package take it. Connections and requests under way are not
// touched: they keep the routes and origins that they began with. Streams and origins
// come first, because only they can still refuse (a CA file that went away), and before
// them what purges must know of the new rules, whether they come into force or not.
func (n *node) apply(next *config.Config) error {
	if err := n.applyDNS(next); err != nil {
		return err
	}
	n.logConfigWarnings(next)
	if n.server == nil { // DNS alone
		return errors.Join(n.admin.Apply(next.Admin), setLevel(n.level, next.Log.Level))
	}
	table, err := n.routeTableFor(next)
	if err != nil {
		return err
	}
	if err := n.applyStreams(next); err != nil { // an address may be in use
		return err
	}
	order := n.cache.Purges().OrderAhead()
	if err := n.keyRules.update(next.Hosts, table, order); err != nil {
		return err
	}
	if err := n.origin.Apply(next.Origins); err != nil {
		return err
	}
	if err := n.server.Apply(next.Server); err != nil {
		return err
	}
	if err := n.certs.Apply(certsConfig(next)); err != nil { // after the server, which knows the certificate files
		return err
	}
	if err := n.memory.configureStore(n.store.Apply, fitMemory(next.Store, machine.FindGroup().Limit, n.log)); err != nil {
		return err
	}
	if err := n.admin.Apply(next.Admin); err != nil {
		return err
	}
	if n.cluster != nil {
		if err := n.cluster.Apply(n.clusterConfig(next)); err != nil {
			return err
		}
		n.peers.Apply(peerConfig(next))
	}
	if err := setLevel(n.level, next.Log.Level); err != nil {
		return err
	}
	n.cache.Purges().SkipTo(order)
	table.SetLayouts(origin.Layouts(next.Origins))
	table.SetRuleStats(&n.ruleStats)
	n.applySites(next, table)
	n.table.Store(table)
	return nil
}

// warn logs what of a configuration is surely not meant.
func (n *node) logConfigWarnings(cfg *config.Config) {
	for _, w := range cfg.Warnings() {
		n.log.Warn("configuration: "+w.Text, "file", w.File, "line", w.Line, "key", w.Path)
	}
}

// reload reads the configuration again on request, and returns when new requests follow it.
func (n *node) reload(ctx context.Context) error {
	err := n.reloader.Reload()
	if n.reloader.Report(n.log, err); err != nil {
		return err
	}
	return n.awaitPredecessors(ctx)
}

// followConfig reloads when the file changes.
func (n *node) watchConfig(ctx context.Context) error {
	if err := n.reloader.Run(ctx, n.log); err != nil {
		n.log.Warn("cannot watch the configuration file: reload with SIGHUP or edge reload", "err", err)
	}
	<-ctx.Done()
	return nil
}

// followHangups reloads on SIGHUP, and opens the access log anew for those who
// have moved it away.
func (n *node) handleHangups(ctx context.Context, hangups <-chan os.Signal) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-hangups:
			if n.server != nil { // else it answers DNS alone
				n.server.Reopen()
			}
			if n.reloader.Status().File == "" {
				n.log.Info("nothing to reload: the node was started without a configuration file")
				continue
			}
			_ = n.reload(ctx) // logged
		}
	}
}
