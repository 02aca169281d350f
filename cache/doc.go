// Package cache is a shared HTTP cache (RFC 9111): lookups, collapsed fetches, slices, variants and
// fetches from other nodes.
//
// Lookup serves fresh responses inline. It starts no disk read and no fetch, and a hit in memory allocates nothing.
// ServeHTTP serves all other requests; handler.go lists their steps in order. A fetched response reaches other
// clients only after package policy has found it storable. Package store keeps the bytes, package purged tracks
// which objects are purged, and package proxy talks to origins.
//
// # Parts
//
// The state of a Cache is in parts, such as objects and fillTable. A part owns its fields and its lock, and has no
// pointer to the Cache. docs/internals/requests.md says what each part may touch. An exchange is one client's
// request, and a fill is one fetch for the store. Those two use all parts, and own nothing that outlives them.
//
// # Order of locks
//
// This list covers package store too. While a goroutine holds a lock, it may take only locks further down.
//
//  1. A target's lock in objects orders the changes to one URL's objects.
//  2. fillTable.mu guards the fills that requests can join, and the fetches in flight.
//  3. growingBody.mu guards one fill's body and its readers.
//  4. stripe.mu orders the changes to a key in the two tiers of the store.
//  5. Disk.listsLock is held while the lists of survivors are written or frozen.
//  6. volume.saveMu guards one directory's list of survivors, and diskWriter.mu a body that is being written.
//  7. bodyPiece.mu guards the checksums of a piece while they are loaded.
//  8. volume.mu guards appends, and the changes of the index that must agree with the log.
//  9. segmentList.mu guards the set of a directory's segments.
//  10. segment.mu guards one segment's file and its unwritten bytes.
//  11. The other locks guard one table each, such as those of marks, the purge table, the shards of the indexes and
//     the memory tier. Their holders take none of the locks above.
//
// No lock is held during network I/O. The locks 1 and 3 to 7 may be held during disk I/O, and so may
// segment.mu while a file is closed.
package cache
