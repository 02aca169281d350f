package h2

import "sync/atomic"

// Stats holds the counters since startup. Its fields are safe to read concurrently.
type Stats struct {
	// ConnectionErrors counts connections closed for a protocol violation, excluding floods and
	// timeouts.
	ConnectionErrors atomic.Uint64
	// StreamErrors counts streams reset for a protocol violation.
	StreamErrors atomic.Uint64
	// Malformed counts requests reset because they were malformed (RFC 9113 8.1.1).
	Malformed atomic.Uint64
	// Refused counts requests refused with REFUSED_STREAM because too many streams were open.
	Refused atomic.Uint64
	// Parked counts hits whose body could not be sent at once, for example because of flow control.
	Parked atomic.Uint64
	// ParkedRefused counts requests refused with REFUSED_STREAM because parked responses had used up
	// their memory, or the client's share of it.
	ParkedRefused atomic.Uint64
	// Stalled counts parked responses that were reset because the client's windows stayed closed for
	// limits.stall_timeout or opened more slowly than limits.min_rate.
	Stalled atomic.Uint64
	// TooSlow counts connections closed because the client read more slowly than limits.min_rate.
	TooSlow atomic.Uint64
	// Idle counts connections closed by limits.idle_timeout.
	Idle atomic.Uint64
	// IdleCrowded counts idle connections closed earlier than that, because the node was crowded.
	IdleCrowded atomic.Uint64
	// HeaderTimeouts counts connections ended by limits.header_timeout.
	HeaderTimeouts atomic.Uint64
	// Exhausted counts connections that reached limits.connection_requests.
	Exhausted atomic.Uint64
	// HeaderFloods counts connections closed because a header block was far too large or had too many
	// frames.
	HeaderFloods atomic.Uint64
	// Floods counts connections closed for exhausting a flood budget, by kind (index into FloodNames).
	Floods [floodKinds]atomic.Uint64
}

// Kinds of floods.
const (
	floodReset = iota
	floodSettings
	floodPing
	floodEmpty
	floodPriority
	floodWindow
	floodUnknown
	floodKinds
)

// FloodNames names the kinds in Stats.Floods: resets sent or provoked by the client, SETTINGS, PING,
// empty frames, priority frames, WINDOW_UPDATE, and frames of unknown types.
var FloodNames = [floodKinds]string{"reset", "settings", "ping", "empty", "priority", "window", "unknown"}
