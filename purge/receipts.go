package purge

// receipts.go tells what became of purges.

import (
	"context"
	"slices"
	"time"

	"edgecdn/cache/purged"
)

// State is how far a purge is. On one node it only goes forward, but for Unreachable
// and Gone, from which a node comes back.
type State string

// The states of a purge: on this node Applied and Swept; on others, as far as is known
// here, all but Swept.
const (
	// Pending: the node is reached, and has not said that it has applied it.
	Pending State = "pending"
	// Fenced: the node serves nothing that was stored before, until it has applied it.
	Fenced State = "fenced"
	// Unreachable: nothing is heard of the node, which may serve what is purged.
	Unreachable State = "unreachable"
	// Gone: so is this one, and an operator has said that nobody is to wait for it.
	Gone State = "gone"

	// Applied: nothing stored before it is served any more.
	Applied State = "applied"
	// Swept: and what it named is gone from the tiers, and counted.
	Swept State = "swept"
)

// targetsShown bounds Receipt.Targets.
const targetsShown = 100

// Receipt is what is known of a purge. Its JSON is that of the API.
type Receipt struct {
	// ID sorts by time of making; zero for a dry run.
	ID     ID        `json:"id,omitzero"`
	Time   time.Time `json:"time"`
	Actor  string    `json:"actor"`
	Reason string    `json:"reason,omitempty"`
	Kind   Kind      `json:"kind"`
	Mode   Mode      `json:"mode"`
	// Host of the groups.
	Host string `json:"host,omitempty"`
	// Targets are the first 100 of TargetsTotal.
	Targets      []string `json:"targets,omitempty"`
	TargetsTotal int      `json:"targets_total"`
	DryRun       bool     `json:"dry_run,omitempty"`
	// State on this node, or Pending while it is not in force on all.
	State State `json:"state"`
	// Entry is that of this node's log; zero for a dry run.
	Entry EntryAt `json:"entry,omitzero"`
	// Counts are what it met on this node: exact once Counted is set.
	Counts purged.Count `json:"counts"`
	// Note says in words what an operator may not expect.
	Note string `json:"note,omitempty"`
	// Converged: it is in force on all nodes that it concerns, but for those that are
	// gone; ConvergedAt is the latest time that a node gives, each by its clock.
	Converged   bool      `json:"converged"`
	ConvergedAt time.Time `json:"converged_at,omitzero"`
	// Local: it is of this node alone, made by itself because it had missed purges.
	Local bool `json:"local,omitempty"`
	// Nodes that it concerns: this one, and what Spread adds.
	Nodes []Node `json:"nodes"`
}

// EntryAt says where a purge stands in the logs.
type EntryAt struct {
	EntryID
	// Order is the local order that fetches are compared with.
	Order uint64 `json:"order"`
}

// Mode is what becomes of what is purged.
type Mode string

// Hard: it is never used again. Soft: it is stale.
const (
	Hard Mode = "hard"
	Soft Mode = "soft"
)

// Node is how far a purge is on one node, and since when.
type Node struct {
	Name  string    `json:"node"`
	State State     `json:"state"`
	At    time.Time `json:"at,omitzero"`
	// Counts on that node, where it was asked and has answered.
	Counts *purged.Count `json:"counts,omitempty"`
}

// receiptOf returns what an entry says itself.
func receiptOf(e *Entry) Receipt {
	first := e.Purges[0]
	r := Receipt{
		ID: e.ID, Time: e.Time, Actor: e.Actor, Reason: e.Reason, Kind: kinds[first.Kind], Mode: Hard,
		Entry: EntryAt{e.Source, e.Order},
	}
	if first.Soft {
		r.Mode = Soft
	}
	if first.Kind == purged.Group {
		r.Host = first.Host
	}
	if first.Kind != purged.Everything {
		r.TargetsTotal = len(e.Purges)
		for i := range e.Purges[:min(len(e.Purges), targetsShown)] {
			r.Targets = append(r.Targets, e.Purges[i].String())
		}
	}
	return r
}

// receipt is called with Log.mu held.
func (l *Log) receipt(r *record, e Entry) Receipt {
	out := receiptOf(&e)
	node := Node{Name: l.cfg.Node, State: Applied, At: e.Time}
	if r.appliedAt != 0 {
		node.At = time.UnixMilli(r.appliedAt).UTC()
	}
	if r.sweptAt != 0 {
		node.State, node.At = Swept, time.UnixMilli(r.sweptAt).UTC()
		out.Counts = purged.Count{Memory: int64(r.memory), Disk: int64(r.disk), MemoryCounted: r.counted, Counted: r.counted}
	} else if l.applier != nil {
		out.Counts, _ = l.applier.PurgeCount(e.Order) // unknown: nothing to tell yet
	}
	out.State, out.Nodes = node.State, []Node{node}
	return out
}

// find returns where in the index the purge is. Log.mu is held.
func (l *Log) find(id ID) (int, bool) {
	localNumber, ok := l.numberByID[id]
	return int(localNumber - l.base), ok && localNumber >= l.base
}

// Receipt returns that of a purge that is in the log.
func (l *Log) Receipt(id ID) (Receipt, bool) {
	l.mu.Lock()
	i, ok := l.find(id)
	var r record
	if ok {
		r = l.index[i]
	}
	l.mu.Unlock()
	if !ok {
		return Receipt{}, false
	}
	all := l.readReceipts([]record{r})
	return slices.Grow(all, 1)[:1][0], len(all) == 1
}

// List returns up to limit receipts, the newest first, of purges that this node
// knew before the one named; the zero ID is after all, one that has left before all.
func (l *Log) List(before ID, limit int) []Receipt {
	l.mu.Lock()
	end := len(l.index)
	if before != (ID{}) {
		var ok bool
		if end, ok = l.find(before); !ok {
			end = 0
		}
	}
	wanted := slices.Clone(l.index[max(0, end-limit):end])
	l.mu.Unlock()
	slices.Reverse(wanted)
	return l.readReceipts(wanted)
}

// read makes receipts of records, from their files. It leaves out what has left
// the log meanwhile, or cannot be read.
func (l *Log) readReceipts(records []record) []Receipt {
	var all []Receipt
	for _, r := range records {
		e, err := l.readEntry(&r)
		if err != nil {
			continue
		}
		l.mu.Lock()
		all = append(all, l.receipt(&r, e))
		l.mu.Unlock()
	}
	return all
}

// Watch returns a channel with the receipt of each purge when it is made, and
// when it is swept; of many that are swept at once only of the newest. It is closed
// when ctx ends, and when whoever reads it is too far behind.
func (l *Log) Watch(ctx context.Context) <-chan Receipt {
	events := make(chan Receipt, l.tuning.watcherBuffer)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || len(l.watchers) >= l.tuning.watchersMax {
		l.stats.WatchersFull.Add(1)
		close(events)
		return events
	}
	if l.watchers == nil {
		l.watchers = map[chan Receipt]struct{}{}
	}
	l.watchers[events] = struct{}{}
	l.stats.Watchers.Store(int64(len(l.watchers)))
	context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.removeWatcher(events)
	})
	return events
}

// drop ends a watcher. Log.mu is held.
func (l *Log) removeWatcher(events chan Receipt) {
	if _, ok := l.watchers[events]; ok {
		delete(l.watchers, events)
		l.stats.Watchers.Store(int64(len(l.watchers)))
		close(events)
	}
}

// publish tells all watchers, and waits for none. Log.mu is held.
func (l *Log) publish(r Receipt) {
	for events := range l.watchers {
		select {
		case events <- r:
		default:
			l.stats.WatchersLost.Add(1)
			l.removeWatcher(events)
		}
	}
}
