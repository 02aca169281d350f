package node

// state.go tracks the node's phase and readiness, and reports its status to the admin API.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/admin"
)

// phase is a step in a node's life cycle. A node never returns to an earlier phase.
type phase int32

const (
	phaseStarting phase = iota
	phaseServing
	phaseDraining
)

func (p phase) String() string { return [...]string{"starting", "serving", "draining"}[p] }

type state struct {
	startedAt         time.Time // set once, before the admin server starts
	phase             atomic.Int32
	drainedByOperator atomic.Bool // set by edge drain, cleared by edge undrain
	// rejoinDeadline is the deadline until which a node that started fenced waits for its peers. It is
	// nil if the node is not waiting.
	rejoinDeadline atomic.Pointer[time.Time]
	// outOfServiceReason is non-nil if the node is out of service until its next start. After it is
	// set, leaveService is called to cancel inServiceCtx.
	outOfServiceReason atomic.Pointer[string]
	inServiceCtx       context.Context
	leaveService       context.CancelFunc

	drainMu    sync.Mutex // serializes drain and undrain, so all components see the same order
	announceMu sync.Mutex // ensures that the last phase announced is the latest one read
}

// setPhase sets the phase. A goroutine that sees the new phase also sees all writes made before the
// call.
func (s *state) setPhase(p phase) { s.phase.Store(int32(p)) }

func (s *state) currentPhase() phase { return phase(s.phase.Load()) }

// phaseName returns the phase for display. A serving node that an operator has drained shows as
// draining.
func (s *state) phaseName() string {
	if p := s.currentPhase(); p != phaseServing || !s.drainedByOperator.Load() {
		return p.String()
	}
	return phaseDraining.String()
}

func (n *node) notReadyReasons() []string {
	if p := n.state.currentPhase(); p != phaseServing {
		return []string{p.String()}
	}
	if why := n.outOfServiceError(); why != nil {
		return []string{*why}
	}
	if n.state.drainedByOperator.Load() {
		return []string{"drained: edge undrain takes it back"} // compared across upgrades by deploy/ansible
	}
	if why := n.sitesNotReadyReason(); why != "" {
		return []string{why}
	}
	if n.copyingCertificates() {
		return []string{"copying certificates from other nodes"}
	}
	if n.isRejoining() {
		return []string{"rejoining the cluster"}
	}
	return nil
}

// setDrained starts or stops directing clients to other nodes.
func (n *node) setDrained(on bool) error {
	if p := n.state.currentPhase(); p != phaseServing {
		return fmt.Errorf("the node is %s", p)
	}
	if n.dnsOnly {
		return errors.New("this node serves only DNS: there is nothing to drain")
	}
	n.state.drainMu.Lock()
	defer n.state.drainMu.Unlock()
	n.state.drainedByOperator.Store(on)
	n.announcePhase()
	if on {
		n.server.Leave()
	} else {
		n.server.CancelLeave()
	}
	n.log.Info("an operator changed the drain state", "drained", on)
	return nil
}

func (n *node) writeConfig(w io.Writer) error { return n.reloader.Current().WriteJSON(w) }

// status returns the state of the node's components, for edge status.
func (n *node) status() admin.Status {
	phase := n.state.currentPhase()
	st := admin.Status{Version: n.version, Started: n.state.startedAt, Phase: n.state.phaseName(), Config: n.configStatus()}
	if phase == phaseStarting {
		return st // the other components may not exist yet
	}
	for _, addr := range n.dnsAddresses() {
		st.Listeners = append(st.Listeners, admin.Listener{Protocol: "dns", Address: addr})
	}
	if n.dnsOnly {
		st.Listeners = append(st.Listeners, admin.Listener{Protocol: "admin", Address: n.admin.Addr()})
		return st
	}
	if st.Fence = n.fenceStatus(); st.Fence != nil && st.Phase == phaseServing.String() {
		st.Phase = "fenced"
	}
	if st.Phase == phaseServing.String() && (n.sitesNotReadyReason() != "" || n.copyingCertificates()) {
		st.Phase = phaseStarting.String()
	}
	http, https := n.server.Addresses()
	for _, addr := range http {
		st.Listeners = append(st.Listeners, admin.Listener{Protocol: "http", Address: addr})
	}
	for _, addr := range https {
		st.Listeners = append(st.Listeners, admin.Listener{Protocol: "https", Address: addr})
		if *n.reloader.Current().Server.HTTP3 {
			st.Listeners = append(st.Listeners, admin.Listener{Protocol: "http3", Address: addr})
		}
	}
	st.Listeners = append(st.Listeners, admin.Listener{Protocol: "admin", Address: n.admin.Addr()})
	n.addStreams(&st)
	st.Store = n.storeTiers()
	st.Cluster = n.clusterStatus()
	return st
}

func (n *node) configStatus() admin.ConfigStatus {
	s := n.reloader.Status()
	st := admin.ConfigStatus{File: s.File, Hash: s.Hash, Loaded: s.Loaded, Reloads: s.Reloads, Failures: s.Failures, LastError: s.LastError}
	if s.LastError != "" {
		st.LastErrorAt = &s.LastErrorAt
	}
	for _, w := range n.reloader.Current().Warnings() {
		st.Warnings = append(st.Warnings, w.String())
	}
	return st
}

func (n *node) storeTiers() []admin.Tier {
	s := n.store.Stats()
	tiers := []admin.Tier{{Name: "memory", Objects: s.Memory.Objects, Bytes: s.Memory.Used, BytesMax: s.Memory.Budget}}
	for _, d := range s.Disk.Directories {
		tiers = append(tiers, admin.Tier{Name: "disk", Path: d.Path, Objects: int64(d.Objects), Bytes: d.BytesUsed, BytesFilled: d.BytesFilled, BytesMax: d.BytesMax, State: d.State, Error: d.Error})
	}
	return tiers
}
