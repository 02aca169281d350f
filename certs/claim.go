package certs

// Before a node orders, it claims the name at all live peers. A peer that does not respond has no
// objection, so a dead node holds nothing.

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
	whenDue trigger = iota
	byOperator
)

// claim is an attempt of this node, guarded by Manager.mu.
type claim struct {
	ordering bool // no peer has objected
	yielded  bool // to another node
	cancel   context.CancelFunc
}

type claimRequest struct {
	Have    summary `json:"have"`
	Account summary `json:"account"`
}

type claimResponse struct {
	update
	Busy bool `json:"busy,omitempty"`
}

// beginClaim registers an attempt, which endClaim must end.
func (m *Manager) beginClaim(k key, cancel context.CancelFunc) error {
	m.mu.Lock()
	defer m.mu.Unlock()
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
		j.startAt = time.Now().Add(claimRetry)
	}
}

// winClaim takes what the peers know of a name, and returns nil if this node is to order it.
func (m *Manager) winClaim(ctx context.Context, s *settings, k key, cause trigger) error {
	request := claimRequest{Have: m.summarize(k), Account: m.summarize(s.accountKey())}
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
	case busy || m.claims[k].yielded:
		return errBusy
	case f != nil && now.Before(f.RetryAfter):
		return fmt.Errorf("the CA allows no attempt before %s: %s", f.RetryAfter.Format(time.RFC3339), f.Message)
	case cause == whenDue && j.dueAt(s, current).After(now):
		return errNotDue
	}
	m.claims[k].ordering = true
	return nil
}

func (m *Manager) summarize(k key) summary { return summary{k, revisionOf(m.store.get(k))} }

// serveClaim responds to a peer's claim. Of two concurrent claims the better rank goes on.
func (m *Manager) serveClaim(from string, request claimRequest) (response claimResponse, _ error) {
	if s := m.settings.Load(); request.Account.key == s.accountKey() {
		_, _ = m.account(s) // one that this node created later could win through clock skew
	}
	k := request.Have.key
	response.Validations = m.failed.get(k)
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.claims[k]; c != nil && !c.yielded {
		response.Busy = c.ordering || precedes(m.node.Name, from, k.Name)
		c.yielded = !response.Busy
	}
	for _, theirs := range []summary{request.Have, request.Account} {
		if r := m.store.get(theirs.key); r != nil && r.after(theirs.revision) {
			response.Records = append(response.Records, r.encode())
		}
	}
	response.Failure = m.jobs[k].lastFailure(m.settings.Load(), m.store.get(k))
	return response, nil
}
