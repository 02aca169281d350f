package stream

// quic.go keeps a QUIC connection at its endpoint when the client's address changes. It
// reads only what all versions of QUIC have in common (RFC 8999).
//
// A known connection ID from a new address opens a new session to the same endpoint. The
// old session is not redirected: IDs are not secret, and only the endpoint can tell whether
// a packet is authentic. It sees a new source port and validates the path (RFC 9000 9.3).

import (
	"encoding/binary"
	"slices"
	"sync"

	"edgecdn/origin/pool"
)

const (
	// Shorter IDs would collide between endpoints.
	quicIDBytesMin, quicIDBytesMax = 4, 20
	// quicIDsMax limits the IDs tracked per session; the oldest is evicted first.
	quicIDsMax = 8
)

type quicSession struct {
	idBytes int // the length of the endpoint's IDs, which short headers do not state
	ids     []string
}

// quicTable maps the connection IDs of a stream's sessions to endpoints. The zero value is ready.
type quicTable struct {
	mu              sync.Mutex
	routes          map[string]*quicRoute
	idCountByLength [quicIDBytesMax + 1]int // number of IDs of each length
}

type quicRoute struct {
	lease    *pool.Lease // lease of the first session that used the ID
	sessions int
}

func (t *quicTable) add(id string, lease *pool.Lease) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.routes == nil {
		t.routes = map[string]*quicRoute{}
	}
	if t.routes[id] == nil {
		t.routes[id] = &quicRoute{lease: lease}
		t.idCountByLength[len(id)]++
	}
	t.routes[id].sessions++
}

func (t *quicTable) remove(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.routes[id].sessions--; t.routes[id].sessions == 0 {
		delete(t.routes, id)
		t.idCountByLength[len(id)]--
	}
}

// find looks up the destination ID of a client's packet. It returns a lease on its endpoint and the
// ID's length, or nil.
func (t *quicTable) find(packet []byte) (*pool.Lease, int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for length, count := range slices.Backward(t.idCountByLength[:]) {
		if count == 0 {
			continue
		}
		id, _ := connectionIDs(packet, length)
		if route := t.routes[string(id)]; route != nil {
			return route.lease, len(id)
		}
	}
	return nil, 0
}

// connectionIDs returns the connection IDs of a packet, or nil. A short header has only a destination
// ID, whose length is shortBytes.
func connectionIDs(packet []byte, shortBytes int) (destination, source []byte) {
	if len(packet) > shortBytes && packet[0]&0x80 == 0 {
		return packet[1 : 1+shortBytes], nil
	}
	// Version 0 is version negotiation, which only echoes the client's IDs.
	if len(packet) < 7 || packet[0]&0x80 == 0 || binary.BigEndian.Uint32(packet[1:]) == 0 {
		return nil, nil
	}
	at := 6 + int(packet[5])
	if len(packet) <= at || len(packet) <= at+int(packet[at]) {
		return nil, nil
	}
	return packet[6:at], packet[at+1:][:packet[at]]
}

// followQUIC assigns a new session to the endpoint of an existing QUIC connection, if the first packet
// has a known connection ID.
func (u *udpSession) followQUIC(first []byte) {
	if known, idBytes := u.stream.quicRoutes.find(first); known != nil {
		u.lease, _ = known.Clone() // on an error, connect picks an endpoint as usual
		u.quic.idBytes = idBytes
		u.stream.stats.Rebindings.Add(1)
	}
}

func (u *udpSession) recordEndpointConnID(packet []byte) {
	if _, id := connectionIDs(packet, 0); id != nil {
		u.quic.idBytes = len(id)
		u.rememberID(id)
	}
}

// recordClientPacketConnID records the destination ID of a short-header packet. The endpoint issues new
// IDs in encrypted frames, so they become visible only when the client uses them.
func (u *udpSession) recordClientPacketConnID(packet []byte) {
	if id, source := connectionIDs(packet, u.quic.idBytes); source == nil {
		u.rememberID(id)
	}
}

func (u *udpSession) rememberID(id []byte) {
	q := &u.quic
	if len(id) < quicIDBytesMin || len(id) > quicIDBytesMax || slices.Contains(q.ids, string(id)) {
		return
	}
	if len(q.ids) == quicIDsMax {
		u.stream.quicRoutes.remove(q.ids[0])
		q.ids = slices.Delete(q.ids, 0, 1)
	}
	q.ids = append(q.ids, string(id))
	u.stream.quicRoutes.add(string(id), u.lease)
}
