package cluster

import "sync/atomic"

// Stats holds counters since the start.
type Stats struct {
	Streams            atomic.Int64 // currently up
	StreamsOpened      atomic.Uint64
	StreamsSilent      atomic.Uint64 // closed after 2 seconds of silence
	StreamsRefused     atomic.Uint64 // failed handshakes, such as for a wrong secret, cluster label or name
	FramesSent         atomic.Uint64
	FramesReceived     atomic.Uint64
	FramesDropped      atomic.Uint64 // because a queue was full or its stream closed
	BytesSent          atomic.Uint64
	BytesReceived      atomic.Uint64
	GossipSent         atomic.Uint64 // messages queued for gossip, excluding memberlist's own
	GossipReceived     atomic.Uint64
	GossipDropped      atomic.Uint64 // because a queue was full, here or in memberlist, or the message too large
	GossipRefused      atomic.Uint64 // packets that could not be decrypted: wrong key or label
	PacketsSent        atomic.Uint64
	PacketsReceived    atomic.Uint64
	ReportsCut         atomic.Uint64 // reports whose position was too long
	ConnectionsRefused atomic.Uint64 // too many at once, or not from a live member
	FactsRefused       atomic.Uint64 // too many, too long, or too far in the future
	FactsExchanged     atomic.Uint64 // times that all facts were sent to a peer
	JoinsFailed        atomic.Uint64
	MembersForgotten   atomic.Uint64 // nodes evicted or refused because of a size limit
}
