package peer

// Invalidations caused by unsafe requests go to all nodes of this site and of the shield sites, because
// a group has no single owner and any of these nodes may become a URL's owner. A message is a list of
// entries: kind (1 byte), length (uvarint), name.

import (
	"cmp"
	"encoding/binary"
	"sync"

	"edgecdn/cache"
	"edgecdn/cluster"
	"edgecdn/internal/share"
)

const (
	kindInvalidations = 18
	// queuedBytesMax limits the bytes queued for one node, so that they fit into one message.
	queuedBytesMax = cluster.MessageBytesMax
)

// outbox holds the next message for each recipient. A message for an unreachable node stays queued
// until the node returns.
type outbox struct {
	wake          chan struct{}
	mu            sync.Mutex
	messageByNode map[string]*queuedMessage
}

// queuedMessage is the next message for one node. Its bytes are divided among origins.
type queuedMessage struct {
	entries []byte
	shares  share.Ledger[string]
}

// add appends v, and reports whether the origin's share had room for it.
func (m *queuedMessage) add(origin string, v cache.Invalidation) bool {
	h := share.Holder[string]{Group: origin}
	header := binary.AppendUvarint([]byte{byte(v.Kind)}, uint64(len(v.Name)))
	size := len(header) + len(v.Name)
	if m.shares.Check(h, size, queuedBytesMax) != share.Allowed {
		return false
	}
	m.shares.Take(h, size)
	m.entries = append(m.entries, header...)
	m.entries = append(m.entries, v.Name...)
	return true
}

func (p *Peers) setRecipients(self *cluster.Member, all []cluster.Member) {
	sites := map[string]bool{self.Site: true}
	for _, o := range p.cfg.Load().Origins {
		sites[o.Shield] = true
	}
	p.outbox.mu.Lock()
	defer p.outbox.mu.Unlock()
	queued := map[string]*queuedMessage{}
	for i := range all {
		if m := &all[i]; self.SharesCache && m.SharesCache && !m.Self && !m.DeclaredGone && m.Site != "" && sites[m.Site] {
			queued[m.Name] = cmp.Or(p.outbox.messageByNode[m.Name], new(queuedMessage))
		}
	}
	p.outbox.messageByNode = queued
}

// Invalidate implements cache.Peers.
func (p *Peers) Invalidate(origin string, v cache.Invalidation) {
	p.outbox.mu.Lock()
	defer p.outbox.mu.Unlock()
	for _, msg := range p.outbox.messageByNode {
		if !msg.add(origin, v) {
			p.stats.InvalidationsDropped.Add(1)
			continue
		}
		select {
		case p.outbox.wake <- struct{}{}:
		default:
		}
	}
}

func (p *Peers) sendInvalidations() {
	p.outbox.mu.Lock()
	defer p.outbox.mu.Unlock()
	for node, msg := range p.outbox.messageByNode {
		if len(msg.entries) > 0 && p.hooks.Cluster.Send(node, kindInvalidations, msg.entries) == nil {
			*msg = queuedMessage{}
		}
	}
}

// receiveInvalidations is a cluster.Handler. It skips kinds that it does not know.
func (p *Peers) receiveInvalidations(_ string, msg []byte) (gossip bool) {
	for len(msg) > 0 {
		kind := cache.InvalidationKind(msg[0])
		length, size := binary.Uvarint(msg[1:])
		if size <= 0 || length > uint64(len(msg)-1-size) {
			break
		}
		msg = msg[1+size:]
		if kind >= cache.InvalidateURL && kind <= cache.InvalidateGroup {
			p.hooks.Cache.InvalidateFromPeer(cache.Invalidation{Kind: kind, Name: string(msg[:length])})
		}
		msg = msg[length:]
	}
	return false
}
