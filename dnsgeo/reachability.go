package dnsgeo

// reachability.go checks the public addresses of a cluster's other members. omitted.go decides which of the
// failing ones leave the answers.

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// targetPollInterval is how soon a member that begins to serve gets its first check.
const targetPollInterval = 100 * time.Millisecond

// reachabilityProbe finds a closed address within 18 s. Its timeout allows for a lost SYN.
var reachabilityProbe = Probe{Kind: "tcp", Interval: 5 * time.Second, Timeout: 3 * time.Second, Fail: 3, Pass: 1}

// ErrNotChecked is the result of a check that this node could not make. It changes nothing.
var ErrNotChecked = errors.New("dns: the address was not checked")

// Target is a member whose public addresses are checked.
type Target struct {
	Node      string
	Addresses []netip.AddrPort
	// Paused is set while the member is not expected to accept clients. What was reached stays known, because
	// a reboot may bring a new firewall.
	Paused bool
}

// Unreachable is an address that accepted connections before, and now does not.
type Unreachable struct {
	Node    string
	Address netip.AddrPort
	Error   string
}

// Reachability holds the results of the checks. The zero value is ready.
type Reachability struct {
	mu     sync.Mutex
	byNode map[string]map[netip.AddrPort]*addressHealth
}

// addressHealth has no result until the address is first reached: NAT, an allow list or a missing route may keep
// it from this node alone.
type addressHealth struct {
	nodeHealth
	address netip.AddrPort
}

// Run checks the targets until ctx ends. check is like Config.Check.
func (r *Reachability) Run(
	ctx context.Context, targets func() []Target, check func(context.Context, Probe, string) error,
) {
	rounds := time.NewTicker(reachabilityProbe.Interval)
	defer rounds.Stop()
	for {
		var due []*addressHealth
		select {
		case <-ctx.Done():
			return
		case <-rounds.C:
			due, _ = r.setTargets(targets())
		case <-time.After(targetPollInterval):
			_, due = r.setTargets(targets())
		}
		var group errgroup.Group
		group.SetLimit(probesMax)
		for _, h := range due {
			group.Go(func() error {
				err := check(ctx, reachabilityProbe, h.address.String())
				if ctx.Err() == nil && !errors.Is(err, ErrNotChecked) {
					h.recordOnceReached(err)
				}
				return nil
			})
		}
		_ = group.Wait()
	}
}

// setTargets forgets all other nodes and addresses. It returns the addresses to check, and the new ones among them.
func (r *Reachability) setTargets(targets []Target) (all, added []*addressHealth) {
	r.mu.Lock()
	defer r.mu.Unlock()
	previous := r.byNode
	r.byNode = make(map[string]map[netip.AddrPort]*addressHealth, len(targets))
	for _, t := range targets {
		if t.Paused {
			r.byNode[t.Node] = previous[t.Node]
			for _, h := range previous[t.Node] {
				h.clearFailures()
			}
			continue
		}
		r.byNode[t.Node] = map[netip.AddrPort]*addressHealth{}
		for _, address := range t.Addresses {
			h := previous[t.Node][address]
			if h == nil {
				h = &addressHealth{address: address}
				added = append(added, h)
			}
			r.byNode[t.Node][address] = h
			all = append(all, h)
		}
	}
	return all, added
}

func (h *addressHealth) recordOnceReached(err error) {
	h.mu.Lock()
	reached := h.hasResult || err == nil
	h.mu.Unlock()
	if reached {
		h.record(err, &reachabilityProbe)
	}
}

func (h *addressHealth) clearFailures() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.up, h.contraryResults = true, 0
}

// Unreachable returns the failing addresses among the current targets, in their order. It also returns how many of
// the targets have a result, because they were reached at some time and are not paused.
func (r *Reachability) Unreachable(targets []Target) (all []Unreachable, checked int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range targets {
		hasResult := false
		for _, address := range t.Addresses {
			h := r.byNode[t.Node][address]
			if h == nil || t.Paused {
				continue
			}
			h.mu.Lock()
			hasResult = hasResult || h.hasResult
			if h.hasResult && !h.up {
				all = append(all, Unreachable{t.Node, address, h.err})
			}
			h.mu.Unlock()
		}
		if hasResult {
			checked++
		}
	}
	return all, checked
}
