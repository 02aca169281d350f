// Package purge is the durable, replicated log of purges. The cache applies a purge (with its
// generation tables and its sweep). This package ensures that an acknowledged purge survives kill -9,
// power loss and full disks, and reports its progress in receipts.
//
// The stages of a purge:
//
//	requested     Purge validates the targets and checks the idempotency key
//	applied       the cache stops serving matching responses and returns a local order
//	queued        it waits in a limited queue for the next write to the log
//	durable       Run writes all queued purges as one frame and syncs the file
//	acknowledged  the caller gets its response
//	swept         the cache's sweep has passed the order: no object on this node needs
//	              the entry any more, and a restart need not replay it
//	receipt       the entry stays in the log for a while, for receipt queries
//	deleted       its segment file is removed; kept.go may keep the receipt for longer
//
// A purge is applied before it is written. If the write fails, the node has purged too much
// rather than too little, and the caller gets an error. A restart replays entries with their
// original orders, so responses cached after a purge are kept. Clocks are not used.
//
// The log is a directory. The file "head" (head.go) holds the log's identity, its number of
// starts and its list of segments. Segment files (segment.go) grow by one frame per sync and
// are removed whole. A write that a crash interrupted is truncated. After any other damage,
// the log starts again with a new identity (an incarnation). The store records which
// incarnation its orders belong to, so it then discards everything.
//
// Each entry (entry.go) has an EntryID: the source ID of the process that first recorded it
// (source.go), and its number there. A single node needs only the local order; nodes use
// EntryIDs to compare their logs.
//
// Replication (replicator.go): a process numbers its own entries from 1, without gaps. It also logs
// the entries of all other nodes, each with its local order and its source log. A node's
// position (vector.go) is how far it has applied and synced each log; duplicates are dropped.
// A new purge is sent to all nodes on the cluster streams, in batches under load, and also by
// gossip if it is small. Positions are sent every second and soon after they change. A node
// that lacks entries requests them from a peer that has them (machine.go).
//
// A node that starts, reconnects or lags for too long is fenced: it ignores its older cache
// until it has caught up. If all peers have already trimmed the missed entries from their
// logs, it purges its entire cache instead (catchup.go). Any node can compute a receipt from
// the positions (peers.go, converge.go). These decisions are a state machine, which the
// simulation (sim_test.go) runs with the real log and injected faults.
//
// Lock order: Log.applyLock (held while the cache applies a purge, which may wait for the
// sweep), then Log.mu (queue, index, keys, watchers), which is never held during I/O. After
// Open, only Run writes files. Receipt, List and Replay open the files separately to read them.
package purge
