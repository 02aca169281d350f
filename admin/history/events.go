package history

// Events say what changed. They are written at once, so that a crash does not lose the change that caused it.

import (
	"context"
	"slices"
	"time"
)

// EventKind classifies events. Each kind has its own limits, so that frequent purges displace no start.
type EventKind string

// The kinds of event.
const (
	Start   EventKind = "start"
	Reload  EventKind = "reload"
	Purge   EventKind = "purge"
	Measure EventKind = "measure"
)

const (
	eventsPerIntervalMax = 20          // of a kind
	eventsMax            = 200         // of a kind, in a record or report
	eventGapMax          = time.Minute // equal events within this time are one, as in a reload of all nodes
)

// Event is a change to a node or the cluster.
type Event struct {
	Time   time.Time `json:"time"`
	Kind   EventKind `json:"kind"` // start, reload, purge or measure. Later releases may add kinds.
	What   string    `json:"what"`
	Detail string    `json:"detail,omitempty"`
	Nodes  []string  `json:"nodes"`
}

// AddEvent records an event without waiting for the disk. Only detail may hold personal data.
func (h *History) AddEvent(kind EventKind, what, detail string) {
	if !h.cfg.Enabled() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.eventCounts[kind]++; h.eventCounts[kind] > eventsPerIntervalMax {
		h.stats.Trimmed.Add(1)
		return
	}
	h.events = append(h.events, Event{Time: utc(h.now().Unix()), Kind: kind, What: short(what), Detail: short(detail)})
	select {
	case h.eventAdded <- struct{}{}:
	default:
	}
}

// writeEvents writes new events until ctx ends. While writes fail, they wait for the end of the interval.
func (h *History) writeEvents(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.eventAdded:
		}
		h.mu.Lock()
		due := h.writeErr == nil && len(h.events) > 0
		if due {
			start := h.now().Truncate(interval).Unix()
			h.unwritten, h.events = append(h.unwritten, &record{span: span{start, start + intervalSeconds}, events: h.events}), nil
		}
		h.mu.Unlock()
		if due {
			h.write(ctx, time.Minute, false)
		}
	}
}

// joinEvents joins equal events, keeps the latest of each kind, and sorts them by time.
func joinEvents(all []Event) []Event {
	slices.SortStableFunc(all, func(a, b Event) int { return a.Time.Compare(b.Time) })
	joined, latest, counts := []Event{}, map[[2]string]int{}, map[EventKind]int{}
	for _, e := range all {
		key := [2]string{e.What, e.Detail}
		if i, seen := latest[key]; seen && e.Time.Sub(joined[i].Time) <= eventGapMax {
			joined[i].Nodes = joinNodes(joined[i].Nodes, e.Nodes)
		} else {
			latest[key], joined = len(joined), append(joined, e)
			counts[e.Kind]++
		}
	}
	return slices.DeleteFunc(joined, func(e Event) bool { counts[e.Kind]--; return counts[e.Kind] >= eventsMax })
}
