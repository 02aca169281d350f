// Package notify posts to a webhook when a problem of edge status begins or ends. Of the nodes that reach each
// other and have a working webhook, the one with the lowest name sends.
package notify

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"edgecdn/admin/view"
	"edgecdn/cluster"
)

const (
	surveysPerPeriod = 6
	doublingsMax     = 3 // of the pause after a failure
)

var (
	urlUnreadable = addToTable(view.ProblemType{
		Code: "webhook-url-unreadable", Level: view.Warning, Area: view.AreaNodes, Title: "cannot read notify.url_file",
		Remedy: "Correct the file, and run `edge reload`.",
	})
	sendingFails = addToTable(view.ProblemType{
		Code: "webhook-failing", Level: view.Warning, Area: view.AreaNodes, Title: "notifications cannot be sent",
		Remedy: "Check the webhook's URL, and the network to it.",
	})
)

func addToTable(t view.ProblemType) *view.ProblemType { return view.Define(t) }

// Cluster is the part of view.View that a Notifier uses.
type Cluster interface {
	IsNotifier(context.Context) bool
	Survey(context.Context) view.Survey
}

// Stats holds the counters of a Notifier.
type Stats struct {
	Sent    atomic.Uint64 `metric:"edge_notify_sent_total" help:"Messages that the webhook accepted."`
	Failed  atomic.Uint64 `metric:"edge_notify_failures_total" help:"Webhook requests that failed."`
	Skipped atomic.Uint64 `metric:"edge_notify_skipped_total" help:"Times that a problem was not followed for notification (limit reached)."`
}

// Notifier watches the cluster's problems. It is safe for concurrent use.
type Notifier struct {
	node      string
	cluster   Cluster
	facts     *cluster.Facts
	log       *slog.Logger
	transport http.RoundTripper
	stats     Stats
	started   time.Time
	webhook   atomic.Pointer[webhook]
}

// webhook is a loaded Config and its state. A reload replaces it, which ends a backoff.
type webhook struct {
	period  time.Duration
	url     *url.URL // nil if there is none
	readErr error
	sendErr atomic.Pointer[error] // nil unless a message is waiting after a failure

	failures int // in a row; only Run uses it
}

// New returns a Notifier. Call Apply before any other method.
func New(node string, c Cluster, facts *cluster.Facts, log *slog.Logger) *Notifier {
	return &Notifier{node: node, cluster: c, facts: facts, log: log, started: time.Now(), transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}}
}

// Stats returns the counters.
func (n *Notifier) Stats() *Stats { return &n.stats }

// Apply reads the URL. A bad file must not prevent a start or a reload: it becomes a problem, and the last URL stays in use.
func (n *Notifier) Apply(cfg Config) {
	w := &webhook{period: cfg.WithDefaults().After}
	if w.url, w.readErr = cfg.ReadURL(); w.readErr != nil {
		n.log.Error("cannot read notify.url_file", "err", w.readErr)
		w.url = cmp.Or(n.webhook.Load(), w).url
	}
	n.webhook.Store(w)
}

// Works reports whether this node can send, as far as it knows.
func (n *Notifier) Works() bool {
	w := n.webhook.Load()
	return w.url != nil && w.sendErr.Load() == nil
}

// IsStarting reports whether this process is too young to have seen a problem last. Other nodes do not rely on
// it yet, because it may crash again and again.
func (n *Notifier) IsStarting() bool { return time.Since(n.started) < n.webhook.Load().period }

// Problems returns the faults of the webhook itself.
func (n *Notifier) Problems() (all []view.Problem) {
	w := n.webhook.Load()
	if w.readErr != nil {
		all = append(all, urlUnreadable.Problem(w.readErr.Error(), time.Time{}))
	}
	if err := w.sendErr.Load(); err != nil {
		all = append(all, sendingFails.Problem((*err).Error(), time.Time{}))
	}
	return all
}

// Test sends a test message from this node.
func (n *Notifier) Test(ctx context.Context) error {
	w := n.webhook.Load()
	if w.readErr != nil || w.url == nil {
		return cmp.Or(w.readErr, errors.New("this node has no webhook: set notify.url_file"))
	}
	return n.send(ctx, w, []change{{State: "test", Level: "test", What: "notifications work", Nodes: []string{n.node}}})
}

func (n *Notifier) send(ctx context.Context, w *webhook, changes []change) error {
	if err := post(ctx, n.transport, w.url, newMessage(n.node, changes)); err != nil {
		n.stats.Failed.Add(1)
		n.log.Warn("cannot send a notification", "err", err)
		return err
	}
	n.stats.Sent.Add(1)
	return nil
}

// Run sends notifications until ctx ends.
func (n *Notifier) Run(ctx context.Context) error {
	t := tracker{facts: n.facts, stats: &n.stats, node: n.node, problems: map[string]*problem{}}
	var lastRequest time.Time
	for {
		pause := min(n.webhook.Load().period, time.Minute)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause / surveysPerPeriod):
		}
		var changes []change
		w := n.webhook.Load()
		if w.url != nil && n.cluster.IsNotifier(ctx) {
			changes = t.update(n.cluster.Survey(ctx), w.period)
		} else {
			t.standBy(w.period)
		}
		if len(changes) > 0 {
			if time.Since(lastRequest) < pause<<min(max(w.failures-1, 0), doublingsMax) {
				continue
			}
			lastRequest, changes = time.Now(), firstThatFit(changes)
			if err := n.send(ctx, w, changes); err != nil {
				w.failures++
				w.sendErr.Store(&err)
				continue
			}
			if err := t.recordSent(changes); err != nil {
				n.log.Warn("cannot record a notification, so it may be repeated", "err", err)
			}
		}
		w.failures = 0
		w.sendErr.Store(nil)
	}
}
