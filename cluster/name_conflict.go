package cluster

// Two nodes with one name. The one that started later asks the other's address. Where a
// node of that name answers there, the later one's part in the cluster ends: others can know
// one of the two only, so that receipts of purges would leave out the other. Where nobody
// answers within namesakeTimeout, the node there was this one's earlier self, killed or
// moved to another machine, and others still believe in it. The name is taken over:
// memberlist is told, in the name of the earlier self, that it has left, upon which all
// take this node's address at once, nodes of the first release too.

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	nameConflictTimeout = 2 * time.Second
	// sameStart is how close two starts must be for the lower address to keep the name.
	startTolerance = 5 * time.Millisecond
	// youngMax is how long a node takes itself for the later one where the other, of the
	// first release, does not say how long it has been there.
	newcomerUptimeMax = time.Minute
	departureWait     = time.Second
)

// ErrNamesake ends Run of a node whose name another has.
var ErrDuplicateName = errors.New("cluster: another node has this name: set a unique name with the node key")

// meetNamesake decides who of two nodes keeps the name. It returns an error where this
// one has to end.
func (c *Cluster) resolveNameConflict(ctx context.Context, other netip.AddrPort) error {
	theirs, err := c.probeDuplicate(ctx, other)
	switch {
	case ctx.Err() != nil:
		return nil
	case err != nil:
		c.log.Info("taking over the name from a node that does not respond", "address", other, "err", err)
		if err := c.takeOverName(ctx, other); err != nil {
			c.log.Warn("cannot yet take over the name from a node that does not respond", "address", other, "err", err)
		}
		return nil
	case theirs.up == 0 && c.hasYieldedName(ctx, other):
		return nil
	case c.startedAfter(theirs, other):
		return fmt.Errorf("%w: %s is running at %s and started first", ErrDuplicateName, c.cfg.Name, other)
	}
	c.log.Error("two nodes have the same name, so the newer node must stop: set a unique name with the node key", "node", c.cfg.Name, "address", c.Address(), "other", other)
	return nil
}

// hasGivenUp tells apart two nodes that send no heartbeat: one of the first release still
// accepts connections a moment later, one that was just giving up the name does not.
func (c *Cluster) hasYieldedName(ctx context.Context, other netip.AddrPort) bool {
	select {
	case <-ctx.Done():
	case <-time.After(departureWait):
	}
	_, err := c.probeDuplicate(ctx, other)
	return err != nil
}

// startedAfter reports whether this node started later than the one that sent a heartbeat.
// Uptimes decide, since clocks may be wrong. Where they differ by less than the heartbeat may
// have travelled, the start times by each node's own clock decide: both see the same two.
func (c *Cluster) startedAfter(theirs heartbeat, other netip.AddrPort) bool {
	ours := time.Since(c.started)
	if theirs.up == 0 {
		return ours < newcomerUptimeMax
	}
	lead := theirs.up - ours
	if lead.Abs() <= nameConflictTimeout {
		lead = c.started.Sub(theirs.sent.Add(-theirs.up))
	}
	if lead.Abs() <= startTolerance {
		return other.Compare(c.Address()) < 0
	}
	return lead > 0
}

// askNamesake returns a heartbeat of the node of our name at an address, or an empty one where
// that node is of the first release. An error means that no such node answers.
func (c *Cluster) probeDuplicate(ctx context.Context, at netip.AddrPort) (heartbeat, error) {
	ctx, cancel := context.WithTimeout(ctx, nameConflictTimeout)
	defer cancel()
	s, guard, err := c.connect(ctx, c.cfg.Name, at)
	if err != nil {
		return heartbeat{}, err
	}
	defer s.conn.NetConn().Close()
	if deadline, ok := ctx.Deadline(); ok {
		guard.SetDeadline(deadline)
	}
	f, err := readFrame(bufio.NewReader(s.conn))
	if err == nil && f.kind == kindHeartbeat {
		if h, err := decodeHeartbeat(f.payload); err == nil {
			return h, nil
		}
	}
	return heartbeat{}, nil
}

// answerNamesake tells a node of our name, which has dialled, how long this one has been
// there.
func (c *Cluster) respondToDuplicate(conn net.Conn) {
	c.sendHeartbeat() // makes one of this moment
	_, err := conn.Write(appendFrame(nil, 0, kindHeartbeat, c.heartbeat()))
	if err == nil { // until it has read it
		_, err = io.Copy(io.Discard, io.LimitReader(conn, 1<<10))
	}
	c.log.Debug("cannot respond to a node with the same name", "err", err)
}

// takeOver has the others take this node's earlier self at an address for one that has
// left.
func (c *Cluster) takeOverName(ctx context.Context, at netip.AddrPort) error {
	var others []string
	for _, n := range c.gossiper.list.Load().Members() {
		if address := nodeAddress(n); n.Name != c.cfg.Name && address != at {
			others = append(others, address.String())
		}
	}
	if len(others) == 0 {
		return nil
	}
	conf := preset(c.cfg.Preset)
	conf.Name, conf.Label, conf.Keyring = c.cfg.Name, c.cfg.Label, c.keyring
	conf.Transport = &takeoverTransport{transport: c.transport, at: at, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn)}
	conf.AdvertiseAddr, conf.AdvertisePort = at.Addr().String(), int(at.Port())
	conf.Delegate = metaOnlyDelegate{c.gossiper}
	conf.Logger = slog.NewLogLogger(c.log.Handler(), slog.LevelDebug)
	conf.EnableCompression = false
	conf.GossipInterval = 20 * time.Millisecond
	conf.ProbeInterval, conf.PushPullInterval = time.Hour, 0 // it is not there for long
	list, err := memberlist.Create(conf)
	if err != nil {
		return err
	}
	defer list.Shutdown()
	// It hears what others know of it, and outdoes that; what it says last they are told
	// over TCP, too.
	if _, err := list.Join(others); err != nil {
		return errors.New(flattenError(err))
	}
	if err := list.Leave(departureWait); err != nil {
		c.log.Debug("cannot announce that this node's previous instance has left", "err", err)
	}
	if ctx.Err() != nil {
		return nil
	}
	if _, err := list.Join(others); err != nil {
		return errors.New(flattenError(err))
	}
	if _, err := c.gossiper.list.Load().Join(others); err != nil { // as it is now
		return errors.New(flattenError(err))
	}
	return nil
}

// quietDelegate says what this node is, and carries no messages.
type metaOnlyDelegate struct{ *gossiper }

// NotifyMsg is of memberlist.Delegate.
func (metaOnlyDelegate) NotifyMsg([]byte) {}

// GetBroadcasts is of memberlist.Delegate.
func (metaOnlyDelegate) GetBroadcasts(int, int) [][]byte { return nil }

// formerSelf is the transport of a node that is at another address: it sends, and
// receives what it asks for alone.
type takeoverTransport struct {
	*transport
	at      netip.AddrPort
	packets chan *memberlist.Packet
	streams chan net.Conn
}

// FinalAdvertiseAddr is of memberlist.Transport.
func (f *takeoverTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return f.at.Addr().AsSlice(), int(f.at.Port()), nil
}

// PacketCh is of memberlist.Transport.
func (f *takeoverTransport) PacketCh() <-chan *memberlist.Packet { return f.packets }

// StreamCh is of memberlist.Transport.
func (f *takeoverTransport) StreamCh() <-chan net.Conn { return f.streams }

// Shutdown is of memberlist.Transport: the port stays this node's.
func (f *takeoverTransport) Shutdown() error { return nil }
