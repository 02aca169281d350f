package purge

import (
	"sync/atomic"
	"time"
)

// Stats counts the log's activity since startup. All fields may be read at any time.
type Stats struct {
	Purges         atomic.Uint64 // purges written to the log
	NotDurable     atomic.Uint64 // purges applied but not written
	Repeated       atomic.Uint64 // retries that got the earlier purge with their idempotency key
	KeysReused     atomic.Uint64 // purges rejected because their idempotency key belongs to a different purge
	KeysDropped    atomic.Uint64 // idempotency keys dropped early at the limit
	Busy           atomic.Uint64 // purges rejected because too many were pending
	Full           atomic.Uint64 // purges rejected because too many were unswept
	Invalid        atomic.Uint64 // purges rejected as invalid
	Replayed       atomic.Uint64 // entries reapplied at startup
	Syncs          atomic.Uint64 // frames written and synced; a frame may hold many purges
	Errors         atomic.Uint64 // failed reads, writes and syncs
	Lost           atomic.Uint64 // times the log was lost or damaged at startup, which purges the whole cache
	TornBytes      atomic.Uint64 // bytes of a torn write discarded at startup
	ReceiptsEarly  atomic.Uint64 // receipts trimmed early because the log was too large
	WatchersLost   atomic.Uint64 // watchers dropped for not keeping up
	WatchersFull   atomic.Uint64 // watchers refused because there were too many
	Received       atomic.Uint64 // new entries received from peers
	Known          atomic.Uint64 // duplicate entries received from peers
	Overflowed     atomic.Uint64 // entries from peers deferred because too many were in flight
	Asked          atomic.Uint64 // requests sent for missing entries
	Served         atomic.Uint64 // messages sent in response to requests for entries
	Offered        atomic.Uint64 // own purges broadcast to peers
	Unsent         atomic.Uint64 // messages that could not be sent
	Newer          atomic.Uint64 // messages ignored because of a newer version
	Damaged        atomic.Uint64 // messages that could not be decoded
	InboxFull      atomic.Uint64 // messages dropped because the inbox was full
	LogsRefused    atomic.Uint64 // logs ignored or evicted early because there were too many
	Fences         atomic.Uint64 // times that the fence was raised
	Adopted        atomic.Uint64 // times the whole cache was purged because missed purges were unavailable
	Converged      atomic.Uint64 // own purges that have converged
	Fenced         atomic.Int64  // 1 while this node is fenced
	Pending        atomic.Int64  // purges waiting to be written
	Entries        atomic.Int64  // entries in the log
	EntriesUnswept atomic.Int64  // entries that the sweep has not passed
	EntriesDamaged atomic.Int64  // entries found damaged or unreadable
	Bytes          atomic.Int64  // size of the log
	Watchers       atomic.Int64  // current watchers
}

// LostAt returns when Open found the log lost, or the zero time.
func (l *Log) LostAt() time.Time { return l.lossDetectedAt }
