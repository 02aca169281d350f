package h3

import "sync/atomic"

// Stats holds the counters specific to HTTP/3. Every field may be read at any time, and the engines of
// several listeners may share one Stats.
type Stats struct {
	// ConnectionErrors counts connections closed because the peer violated the protocol. It includes
	// Floods.
	ConnectionErrors atomic.Uint64
	// StreamErrors counts requests reset as malformed or incomplete.
	StreamErrors atomic.Uint64
	// Floods counts connections closed with H3_EXCESSIVE_LOAD: floods of
	// resets, of unknown frames or streams, of PRIORITY_UPDATE, or of settings.
	Floods atomic.Uint64
	// HeaderTimeouts counts requests whose header did not arrive within
	// limits.header_timeout.
	HeaderTimeouts atomic.Uint64
	// IdleClosed counts connections closed because of limits.idle_timeout.
	IdleClosed atomic.Uint64
	// IdleCrowded counts idle connections closed earlier than that, because the node was crowded.
	IdleCrowded atomic.Uint64
	// RequestsMax counts connections that reached limits.connection_requests.
	RequestsMax atomic.Uint64
	// Rejected counts requests that arrived after the final GOAWAY. Clients may retry them elsewhere.
	Rejected atomic.Uint64
	// Resets counts requests that the client cancelled, or that the server reset as invalid.
	Resets atomic.Uint64
	// Ignored counts the frames, streams and QPACK instructions that are charged to a connection's
	// flood allowance, such as unknown ones.
	Ignored atomic.Uint64
	// PrioritiesDropped counts PRIORITY_UPDATE frames for future requests that were dropped because too
	// many were pending.
	PrioritiesDropped atomic.Uint64
	// SectionsTooLong counts responses whose header exceeded the client's size limit.
	SectionsTooLong atomic.Uint64
	// Blocked counts hits and replies whose first write had to wait for flow control.
	Blocked atomic.Uint64
	// EarlyHits counts hits that were served before the handshake was complete, and EarlyWaits the other requests that
	// arrived by then. EarlyAbandoned counts those of them whose handshake was never completed.
	EarlyHits, EarlyWaits, EarlyAbandoned atomic.Uint64
	// EarlyLimited counts connections that stopped reading requests until the handshake was complete.
	EarlyLimited atomic.Uint64
}
