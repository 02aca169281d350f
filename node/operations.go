package node

// operations.go connects temporary measures, known service workers and notifications. All keep their state in facts.

import (
	"context"
	"errors"
	"path/filepath"

	"edgecdn/admin"
	"edgecdn/admin/notify"
	"edgecdn/admin/view"
	"edgecdn/cluster"
	"edgecdn/config"
	"edgecdn/request/measure"
	"edgecdn/request/prefetch"
	"edgecdn/request/route"
)

// openOperations runs after the cluster and the view are open.
func (n *node) openOperations(cfg *config.Config) {
	var err error
	if n.cluster != nil {
		n.facts = n.cluster.Facts()
	} else if n.facts, err = cluster.OpenLocalFacts(cfg.Node, filepath.Join(cfg.Data, "facts")); err != nil {
		n.log.Error("cannot read the saved temporary measures: order them again", "err", err)
	}
	n.facts.TrackWrites(&n.dataWrites)
	n.measures = measure.Open(n.facts)
	n.serviceWorkers = prefetch.NewWorkers(n.facts)
	n.notifier = notify.New(cfg.Node, n.view, n.facts, n.log)
	n.notifier.Apply(cfg.Notify)
}

func (n *node) viewOperations() view.Operations {
	return view.Operations{Measures: n.measures.Digest(), Notifies: n.notifier.Works(), Starting: n.notifier.IsStarting()}
}

// operationsForAdmin returns nil while the node starts, and on a DNS-only node.
func (n *node) operationsForAdmin() *admin.Operations {
	if n.viewForAdmin() == nil {
		return nil
	}
	return &admin.Operations{Measures: n.measures, TestWebhook: n.notifier.Test, Serves: func(host string) bool {
		_, err := n.routes.match(host, "/")
		return !errors.Is(err, route.ErrNoHost)
	}}
}

// runLocalFacts does for a single node what the cluster does for its facts.
func (n *node) runLocalFacts(ctx context.Context) error {
	n.facts.Run(ctx, func(err error) { n.log.Error("cannot save measures and notifications", "err", err) })
	return nil
}
