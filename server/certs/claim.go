package certs

// Before a node orders a certificate, it claims the name from all live peers. A peer that does not
// respond counts as agreeing, so a dead node cannot block an order.

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const claimTimeout = 2 * time.Second

var (
	// ErrUnknownName means that the node does not order certificates for a name.
	ErrUnknownName = errors.New("the name is not configured for ACME on this node")
	errBusy        = errors.New("the certificate is already being ordered")
	errNotDue      = errors.New("the certificate is not due for renewal")
)

// trigger is the reason for an attempt.
type trigger int

const (
	triggerScheduled trigger = iota // also a handshake
	triggerOperator
)

// claim is an order attempt in progress on this node. It is guarded by Manager.mu.
type claim struct {
	orderStarted bool // no peer has objected
	lostToPeer   bool // another node's claim takes precedence
	cancel       context.CancelFunc
}

type claimRequest struct {
	Have    summary `json:"have"`
	Account summary `json:"account"`
}

type claimResponse struct {
	update
	Busy bool `json:"busy,omitempty"`
}

// beginClaim registers an attempt. If it succeeds, the caller must call endClaim.
func (m *Manager) beginClaim(k key, cancel context.CancelFunc) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.settings.Load(); m.jobs[k] == nil && s.isOnDemand(k.Name) && k.CA == s.caID {
		m.jobs[k] = new(job)
	}
	switch {
	case m.jobs[k] == nil:
		return ErrUnknownName
	case m.claims[k] != nil:
		return errBusy
	}
	m.claims[k] = &claim{cancel: cancel}
	return nil
}

func (m *Manager) endClaim(k key) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.claims, k)
	if j := m.jobs[k]; j != nil {
		j.startAt = time.Now().Add(claimRetryDelay)
	}
}

// winClaim sends a claim to the peers and merges their responses. It returns nil if this node should
// order the certificate.
func (m *Manager) winClaim(ctx context.Context, s *settings, k key, cause trigger) error {
	request := claimRequest{Have: m.summaryOf(k), Account: m.summaryOf(s.accountKey())}
	busy := false
	for _, r := range callPeers[claimResponse](ctx, m, claimTimeout, pathClaim, request) {
		m.merge(r.Node, r.Value.update)
		busy = busy || r.Value.Busy
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	j, current, now := m.jobs[k], m.store.get(k), time.Now()
	switch f := j.lastFailure(s, current); {
	case j == nil:
		return ErrUnknownName
	case busy || m.claims[k].lostToPeer:
		return errBusy
	case f != nil && now.Before(f.RetryAfter):
		return fmt.Errorf("the CA allows no attempt before %s: %s", f.RetryAfter.Format(time.RFC3339), f.Message)
	case cause == triggerScheduled && j.dueAt(s, current).After(now):
		return errNotDue
	}
	m.claims[k].orderStarted = true
	return nil
}

func (m *Manager) summaryOf(k key) summary { return summary{k, revisionOf(m.store.get(k))} }

// serveClaim responds to a peer's claim. If both nodes claim at once, the better-ranked one wins.
func (m *Manager) serveClaim(from string, request claimRequest) (response claimResponse, _ error) {
	if s := m.settings.Load(); request.Account.key == s.accountKey() {
		_, _ = m.getOrCreateAccount(s) // create it now: a later one could win through clock skew
	}
	k := request.Have.key
	response.Validations = m.failedValidations.get(k)
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.claims[k]; c != nil && !c.lostToPeer {
		response.Busy = c.orderStarted || precedes(m.node.Name, from, k.Name)
		c.lostToPeer = !response.Busy
	}
	for _, theirs := range []summary{request.Have, request.Account} {
		if r := m.store.get(theirs.key); r != nil && r.after(theirs.revision) {
			response.Records = append(response.Records, r.encode())
		}
	}
	response.Failure = m.jobs[k].lastFailure(m.settings.Load(), m.store.get(k))
	return response, nil
}
