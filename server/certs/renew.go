package certs

// renew.go implements the operator's commands: renew a certificate, revoke it, and replace the account.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"golang.org/x/net/idna"

	"edgecdn/internal/wait"
)

const (
	// RenewTimeout limits Renew and ReplaceAccount.
	RenewTimeout        = 110 * time.Second
	revokeTimeout       = 20 * time.Second
	revokeRetryInterval = time.Minute
)

var errStillServed = errors.New("the old certificate is not revoked: it is served until there is a publicly trusted replacement")

// Revocation says whether Renew revokes the old certificate, for key compromise.
type Revocation int

// The choices.
const (
	KeepOld Revocation = iota
	// RevokeReplaced revokes it once it is replaced.
	RevokeReplaced
	// RevokeEvenIfRefused also revokes it without a replacement, if the application refuses the name.
	RevokeEvenIfRefused
)

// Renew orders a certificate with a new key now, and returns when it has been sent to all live
// nodes. A step that fails is retried in the background, except a first order on demand, and the
// revocation for a name that the application refuses.
func (m *Manager) Renew(ctx context.Context, name string, revocation Revocation) (Status, error) {
	s := m.settings.Load()
	k := s.recordKey(canonicalName(name))
	if !m.manages(s, k.Name) && !m.ServesOnDemand(k.Name) && !m.MayDemand(k.Name) {
		return Status{}, unknownName(k.Name)
	}
	if s.isOnDemand(k.Name) {
		s.application.forget(k.Name)
	}
	before := m.store.get(k)
	replaced, err := m.orderNow(ctx, k.Name)
	switch {
	case revocation == KeepOld:
	case errors.Is(err, errRefused):
		err = m.revokeRefused(ctx, s, k, revocation, err)
	default:
		m.mu.Lock()
		for _, r := range []*record{before, replaced} { // they differ if a peer sent a newer one during the claim
			if r != nil {
				m.pendingRevocations[r] = s
			}
		}
		if j := m.jobs[k]; j != nil && err != nil { // an interrupted order records no failure that would trigger a retry
			j.revisionToRevoke = revisionOf(before)
			m.wake()
		}
		m.mu.Unlock()
		if err == nil && replaced != nil {
			err = m.revoke(ctx, s, replaced)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.statusLocked(s, k.Name), err
}

// unknownName returns ErrUnknownName, with the right spelling if the name is international.
func unknownName(name string) error {
	ascii, err := idna.Lookup.ToASCII(name)
	if err != nil || ascii == name {
		return ErrUnknownName
	}
	return fmt.Errorf("%w: write international names in their xn-- form, here %s", ErrUnknownName, ascii)
}

// revokeRefused handles the certificate of a name that the application refuses, and adds the result to refusal.
// By default it is kept, because a broken application must not end every certificate.
func (m *Manager) revokeRefused(ctx context.Context, s *settings, k key, revocation Revocation, refusal error) error {
	r := m.store.get(k)
	if r == nil {
		return refusal
	}
	if revocation != RevokeEvenIfRefused {
		return fmt.Errorf("%w; its certificate is revoked only by edge certs renew --revoke %s", refusal, k.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, revokeTimeout)
	defer cancel()
	if err := m.ca.revoke(ctx, s, r); err != nil {
		return fmt.Errorf("%w; its certificate is not revoked: %s", refusal, printable(err.Error()))
	}
	m.log.Info("revoked a certificate", "name", r.Name, "serial", serial(r.certificate.Leaf))
	return fmt.Errorf("%w; its certificate is now revoked, without a replacement", refusal)
}

// retryRevocations periodically revokes the certificates in m.pendingRevocations that are no longer
// served.
func (m *Manager) retryRevocations(ctx context.Context) {
	for wait.For(ctx, revokeRetryInterval) {
		m.mu.Lock()
		maps.DeleteFunc(m.pendingRevocations, func(r *record, _ *settings) bool { return !r.valid(time.Now()) })
		pending := maps.Clone(m.pendingRevocations)
		m.mu.Unlock()
		for r, s := range pending {
			if err := m.revoke(ctx, s, r); err != nil && !errors.Is(err, errStillServed) {
				m.log.Error("cannot revoke a certificate", "name", r.Name, "error", err)
				break // do not call the CA again until the next round
			}
		}
	}
}

// PendingRevocations returns the number of certificates that this node has yet to revoke.
func (m *Manager) PendingRevocations() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.pendingRevocations)
}

func (m *Manager) orderNow(ctx context.Context, name string) (replaced *record, err error) {
	const limit = RenewTimeout - revokeTimeout
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("the order did not finish within %v", limit))
	defer cancel()
	select {
	case m.orderSlots <- struct{}{}:
		defer m.releaseSlot()
		return m.attemptOrder(ctx, name, triggerOperator)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (m *Manager) revoke(ctx context.Context, s *settings, r *record) error {
	ctx, cancel := context.WithTimeout(ctx, revokeTimeout)
	defer cancel()
	if revisionOf(m.recordToServe(m.settings.Load(), r.Name)).Sum == r.Sum {
		return errStillServed
	}
	if err := m.ca.revoke(ctx, s, r); err != nil {
		return fmt.Errorf("renewed, but the old certificate %s is not revoked yet: %s", serial(r.certificate.Leaf), printable(err.Error()))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.pendingRevocations, r)
	m.log.Info("revoked a certificate", "name", r.Name, "serial", serial(r.certificate.Leaf))
	return nil
}

// ReplaceAccount deactivates the cluster's accounts at the configured CA, so that a stolen key
// cannot use their authorizations, and gives all nodes new ones.
func (m *Manager) ReplaceAccount(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, RenewTimeout)
	defer cancel()
	s := m.settings.Load()
	if !s.Enabled() {
		return errors.New("this node does not use ACME")
	}
	if !m.caughtUp() {
		return errors.New("the node is still copying certificates: try again")
	}
	for _, old := range m.store.all() {
		if old.certificate != nil || old.CA != s.caID {
			continue
		}
		if err := m.ca.deactivate(ctx, s, old); err != nil {
			return errors.New("cannot deactivate the ACME account: " + printable(err.Error()))
		}
		account, err := m.createAccount(old.key, old)
		if err != nil {
			return err
		}
		m.store.save(account.key)
		m.pushToPeers(ctx, update{Records: [][]byte{account.encode()}})
	}
	return nil
}
