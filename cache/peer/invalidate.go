package peer

// Invalidations caused by unsafe requests go to all nodes of this site and of the shield sites, because
// a group has no single owner and any of these nodes may become a URL's owner. A message is a list of
// entries: kind (1 byte), length (uvarint), name.

import (
	"encoding/binary"
	"sync"

	"edgecdn/cache"
	"edgecdn/cluster"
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
	messageByNode map[string][]byte
}

func (p *Peers) setRecipients(self *cluster.Member, all []cluster.Member) {
	sites := map[string]bool{self.Site: true}
	for _, o := range p.cfg.Load().Origins {
		sites[o.Shield] = true
	}
	p.outbox.mu.Lock()
	defer p.outbox.mu.Unlock()
	queued := map[string][]byte{}
	for i := range all {
		if m := &all[i]; self.SharesCache && m.SharesCache && !m.Self && !m.DeclaredGone && m.Site != "" && sites[m.Site] {
			queued[m.Name] = p.outbox.messageByNode[m.Name]
		}
	}
	p.outbox.messageByNode = queued
}

// Invalidate implements cache.Peers.
func (p *Peers) Invalidate(v cache.Invalidation) {
	p.outbox.mu.Lock()
	defer p.outbox.mu.Unlock()
	for node, msg := range p.outbox.messageByNode {
		if len(msg)+1+binary.MaxVarintLen32+len(v.Name) > queuedBytesMax {
			p.stats.InvalidationsDropped.Add(1)
			continue
		}
		p.outbox.messageByNode[node] = append(binary.AppendUvarint(append(msg, byte(v.Kind)), uint64(len(v.Name))), v.Name...)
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
		if len(msg) > 0 && p.hooks.Cluster.Send(node, kindInvalidations, msg) == nil {
			p.outbox.messageByNode[node] = nil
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
