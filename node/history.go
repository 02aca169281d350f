package node

import (
	"context"
	"net"
	"path/filepath"
	"time"

	"edgecdn/admin/history"
	"edgecdn/admin/view"
	"edgecdn/config"
)

func (n *node) openHistory(cfg *config.Config) {
	n.history = history.New(history.Config{
		Dir: filepath.Join(cfg.Data, "history"), Enabled: func() bool { return *n.reloader.Current().History },
		Counters: n.viewCounters, Rows: n.view.IntervalRows, Problems: n.view.OwnProblems, Members: n.viewMembers, Log: n.log,
		Origins: n.originTraffic,
		Dial:    func(ctx context.Context, node, alpn string) (net.Conn, error) { return n.cluster.Dial(ctx, node, alpn) },
	})
	start := "start of version " + n.version
	if !n.dataDir.CrashNoticedAt.IsZero() {
		start += " after a crash"
	}
	n.history.AddEvent(history.Start, start, "") // it is written only if the start succeeds
}

// serveHistory answers the queries of other nodes until ctx ends.
func (n *node) serveHistory(ctx context.Context) error {
	if n.cluster != nil {
		n.history.Serve(ctx, n.cluster)
	}
	return nil
}

func (n *node) historyProblems() []view.Problem {
	if err := n.history.WriteError(); err != nil {
		return []view.Problem{historyUnwritable.Problem(err.Error(), time.Time{})}
	}
	return nil
}
