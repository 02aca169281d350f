// Package cluster tracks the members of a cluster and their health, and sends messages to one
// node or to all. It does not interpret the messages.
//
// It has three independent parts:
//
//	membership  gossip.go, join.go: memberlist (SWIM over UDP, with TCP as a fallback)
//	            detects failures and carries small broadcasts
//	streams     peers.go, stream.go: one TLS 1.3 connection per pair of nodes,
//	            with a heartbeat every 500 ms that carries the node's report
//	facts       fact_replication.go: state set by operators, replicated to all nodes
//
// All parts share one port: UDP for gossip, and TCP for larger gossip exchanges and for
// streams, distinguished by the first byte. All traffic is encrypted with keys derived from
// the cluster's secrets (trust.go), with a separate label for each purpose.
// Other packages call nodes over HTTP on that port (client.go, server.go, protocols.go).
//
// Input is untrusted until it is decrypted. Size limits apply even then, because a member
// may be faulty or run another version.
//
// Locks: Cluster.mu (members), peers.mu (streams) and Facts.mu are never held together, or
// during calls to memberlist or other packages. memberlist holds its own lock during
// callbacks, so the callbacks in gossip.go only copy data.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// Bounds of what is carried for others.
const (
	// MessageBytesMax bounds what Send and Broadcast take.
	MessageBytesMax = 256 << 10
	// GossipBytesMax bounds what Broadcast gossips beside sending it on the streams.
	GossipBytesMax = 1 << 10
	// KindMin is the first kind that Handle takes; those below are ours.
	KindMin = 16
)

// Errors of Send and Broadcast.
var (
	ErrNoStream     = errors.New("cluster: not connected to the node")
	ErrFull         = errors.New("cluster: the node's send queue is full")
	ErrTooLong      = errors.New("cluster: the message is longer than 256 KiB")
	errInvalidName  = errors.New("cluster: invalid node name")
	errTooManyNodes = errors.New("cluster: the limit of known nodes is reached")
)

// Hooks are what the cluster asks of the rest of the node. All may be nil.
type Hooks struct {
	// Report says how this node is doing. It is called twice a second, whatever the
	// number of peers, and must not block.
	Report func() Report
}

// A Handler takes a message of one kind. from is the node that broadcast or sent
// it: authenticated where it came by stream, claimed by a holder of the secret
// where it came by gossip. It says whether the message was new to it: a broadcast
// that was is gossiped on, which is what makes gossip reach everybody.
//
// msg is the handler's to keep. Messages of one stream come one after the other and
// in order; those of other streams, and gossip, at the same time. A handler that
// blocks holds up that stream, and gossip of all kinds.
type Handler func(from string, msg []byte) (isNew bool)

// Cluster is this node's view of the cluster.
type Cluster struct {
	log       *slog.Logger
	hooks     Hooks
	handlers  map[uint8]Handler // written before Run only
	facts     *Facts
	trust     *trust
	keyring   *memberlist.Keyring
	transport *transport
	gossiper  *gossiper
	peers     peers
	protocols protocols
	stats     Stats

	report        atomic.Pointer[Report] // the last of hooks.Report
	lastHeartbeat atomic.Pointer[[]byte] // the last heartbeat
	heartbeatMu   sync.Mutex             // held from reading the phase to sending it, so that heartbeats keep their order
	started       time.Time
	cancel        context.CancelCauseFunc // ends Run
	metaChanged   chan struct{}           // one bit: our facts have changed
	rejoin        chan struct{}           // one bit: look for others now
	events        chan logEvent           // what callbacks of memberlist have seen

	nodesMax int64 // NodesMax, except in tests
	// refusedWith is the size of this node's group when a full cluster refused it, or 0.
	refusedGroupSize atomic.Int64

	mu         sync.RWMutex
	cfg        Config // its Name, Label, Preset and Dir never change
	self       Member
	members    map[string]*Member // without self; Status is gossip's word
	changed    bool               // since writePeers
	historyDue bool               // see sendHistory
	gone       map[string]bool    // the keys of KindGone, copied by forget
	search     search
}

const (
	leaveTimeout      = 2 * time.Second
	announceWait      = 5 * time.Second
	eventsMax         = 256
	peersSaveInterval = 2 * time.Second
)

// note is something to be logged that was seen with somebody's locks held.
type logEvent struct {
	text, node string
	address    netip.AddrPort
}

// New opens the node's port. It takes part in nothing before Run; Close undoes it.
func New(cfg Config, hooks Hooks, log *slog.Logger) (*Cluster, error) {
	return open(cfg, hooks, log, sockets{cfg.Sockets})
}

func open(cfg Config, hooks Hooks, log *slog.Logger, n network) (*Cluster, error) {
	secrets, err := cfg.secrets()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	c := &Cluster{
		log: log, hooks: hooks, cfg: cfg, started: time.Now(), nodesMax: NodesMax,
		handlers:    make(map[uint8]Handler),
		peers:       peers{streams: make(map[string]*stream), dials: make(map[string]*dialState)},
		protocols:   protocols{listeners: make(map[string]*listener), conns: make(map[*Conn]struct{})},
		metaChanged: make(chan struct{}, 1), rejoin: make(chan struct{}, 1), events: make(chan logEvent, eventsMax),
		members: make(map[string]*Member),
	}
	c.facts = newFacts(cfg.Name, filepath.Join(cfg.Dir, factsFile), &c.stats)
	c.facts.broadcast = func(entry []byte) { _ = c.broadcast(kindFacts, entry) }
	if err := c.facts.load(); errors.Is(err, errNewerFacts) {
		return nil, err
	} else if err != nil {
		log.Error("cannot read the saved cluster state: fetching it from the other nodes", "err", err)
	}
	if c.trust, err = newTrust(cfg.Label, cfg.Name, secrets); err != nil {
		return nil, fmt.Errorf("cluster: keys: %w", err)
	}
	if c.keyring, err = memberlist.NewKeyring(c.trust.keys(), c.trust.keys()[0]); err != nil {
		return nil, fmt.Errorf("cluster: keys: %w", err)
	}
	known, err := readPeers(cfg.Dir)
	if err != nil {
		log.Warn("cannot read the saved list of nodes: joining through the seeds only", "err", err)
	}
	for _, m := range known {
		if m.Name != cfg.Name {
			c.members[m.Name] = m
		}
	}
	c.gossiper = c.newGossiper(preset(cfg.Preset).RetransmitMult)
	boot := countBoot(cfg.Dir, log)
	if c.transport, err = newTransport(n, cfg.Listen, &c.stats); err != nil {
		return nil, err
	}
	if c.transport.advertise, err = c.advertised(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	c.self = Member{Name: cfg.Name, Boot: boot, Self: true, Status: Alive, Since: time.Now(), Phase: Joining, Address: c.transport.advertise, Release: release}
	c.updateSelf(cfg)
	c.self.process = rand.Uint64()
	return c, nil
}

// describe puts what the configuration says into self. c.mu is held, or nobody else there.
func (c *Cluster) updateSelf(cfg Config) {
	c.self.Site, c.self.Place, c.self.Version = cfg.Site, cfg.place(), cfg.Version
	c.self.Weight, c.self.Shares = *cfg.Weight, *cfg.Share
	c.self.Public = cfg.publicAddresses(c.transport.advertise.Addr())
}

// Close gives back what New took, where Run is not to come.
func (c *Cluster) Close() error { return c.transport.Shutdown() }

// Address is where this node tells others to reach it.
func (c *Cluster) Address() netip.AddrPort { return c.transport.advertise }

// Check tells whether Apply would take the configuration.
func (c *Cluster) Check(cfg Config) error {
	_, err := cfg.secrets()
	return err
}

// Apply puts another configuration in force. Secrets may change while all nodes
// run: new ones last in the list first, then first, then old ones out.
func (c *Cluster) Apply(cfg Config) error {
	secrets, err := cfg.secrets()
	if err != nil {
		return err
	}
	if err := c.trust.setSecrets(secrets); err != nil {
		return fmt.Errorf("cluster: keys: %w", err)
	}
	keys := c.trust.keys()
	for _, k := range keys {
		if err := c.keyring.AddKey(k); err != nil {
			return fmt.Errorf("cluster: keys: %w", err)
		}
	}
	if err := c.keyring.UseKey(keys[0]); err != nil {
		return fmt.Errorf("cluster: keys: %w", err)
	}
	for _, k := range slices.Clone(c.keyring.GetKeys()) {
		if !slices.ContainsFunc(keys, func(ours []byte) bool { return string(ours) == string(k) }) {
			if err := c.keyring.RemoveKey(k); err != nil {
				return fmt.Errorf("cluster: keys: %w", err)
			}
		}
	}
	c.dropUntrusted()
	c.mu.Lock()
	c.cfg.Seeds = cfg.Seeds
	c.updateSelf(cfg)
	c.mu.Unlock()
	wakeUp(c.metaChanged)
	wakeUp(c.rejoin)
	return nil
}

func wakeUp(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Handle has f called with messages of a kind. It is called before Run, once a kind.
func (c *Cluster) Handle(kind uint8, f Handler) {
	if kind < KindMin || c.handlers[kind] != nil {
		panic(fmt.Sprintf("cluster: kind %d is already registered", kind))
	}
	c.handlers[kind] = f
}

// Send queues a message for one node on the stream to it, and never blocks. No
// error means that it was queued: a stream that breaks loses what it held.
func (c *Cluster) Send(node string, kind uint8, msg []byte) error {
	if len(msg) > MessageBytesMax {
		return ErrTooLong
	}
	s := c.stream(node)
	if s == nil {
		return ErrNoStream
	}
	return s.send(appendFrame(make([]byte, 0, len(msg)+frameHeaderBytes), 0, kind, msg))
}

// Broadcast queues a message for every peer that has a stream, and gossips it where
// it is no longer than GossipBytesMax. It never blocks. A peer whose queue is full
// or that has no stream misses it, which is counted: whoever must not miss anything
// compares notes.
func (c *Cluster) Broadcast(kind uint8, msg []byte) error { return c.broadcast(kind, msg) }

func (c *Cluster) broadcast(kind byte, msg []byte) error {
	if len(msg) > MessageBytesMax {
		return ErrTooLong
	}
	f := appendFrame(make([]byte, 0, len(msg)+frameHeaderBytes), flagBroadcast, kind, msg)
	for _, s := range c.allStreams() {
		_ = s.send(f) // counted
	}
	c.gossip(kind, c.cfg.Name, msg)
	return nil
}

// Members returns every node that is known, this one too, by name: those that live,
// and those that were and have not been forgotten, which those that have left or
// been declared gone are after three days.
func (c *Cluster) Members() []Member {
	up := make(map[string]bool)
	for _, s := range c.allStreams() {
		up[s.peer] = true
	}
	now := time.Now()
	c.mu.RLock()
	all := make([]Member, 0, len(c.members)+1)
	all = append(all, c.self)
	for _, m := range c.members {
		all = append(all, *m)
	}
	c.mu.RUnlock()
	if r := c.report.Load(); r != nil {
		all[0].Report, all[0].ReportAt = *r, now
	}
	for i := range all {
		m := &all[i]
		if !m.Self {
			m.Stream = up[m.Name] && now.Sub(m.Heard) < silenceMax
			m.Status = m.effectiveStatus(now)
			if m.Stream && m.heartbeatPhase != 0 && m.Phase != leaving {
				m.Phase = m.heartbeatPhase // gossip may bring an earlier phase seconds later
			}
		}
		_, m.Gone = c.facts.Get(KindGone, m.Name)
		_, m.Out = c.facts.Get(KindOut, OutNode(m.Name))
		if m.Site != "" && !m.Out {
			_, m.Out = c.facts.Get(KindOut, OutSite(m.Site))
		}
	}
	slices.SortFunc(all, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// judge is gossip's word, and the stream's where gossip has not noticed yet.
func (m *Member) effectiveStatus(now time.Time) Status {
	if m.Status != Alive || m.Stream {
		return m.Status
	}
	if m.Heard.Before(m.Since) && now.Sub(m.Since) < firstStreamGrace { // it has just come
		return Alive
	}
	if m.Heard.IsZero() && now.Sub(m.firstSeen) < firstStreamGrace { // it has just restarted
		return Alive
	}
	if now.Sub(m.Heard) < silenceMax {
		return Alive
	}
	return Suspect
}

// Self returns this node as others see it.
func (c *Cluster) Self() Member {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.self
}

// SetPhase tells everybody in which phase this node is.
func (c *Cluster) SetPhase(p Phase) {
	c.mu.Lock()
	same := c.self.Phase == p
	c.self.Phase = p
	c.mu.Unlock()
	if !same {
		wakeUp(c.metaChanged)
		c.sendHeartbeat()
	}
}

// Facts returns what operators have said.
func (c *Cluster) Facts() *Facts { return c.facts }

// Stats returns counts since the start.
func (c *Cluster) Stats() *Stats { return &c.stats }
