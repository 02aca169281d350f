package machine

import "time"

// Headroom is one measurement of the memory that a node has for requests, in bytes.
type Headroom struct {
	At time.Time
	// Bytes are left for new connections and requests. They are negative while memory is low.
	Bytes int64
	// Reserve is how far those who hold little may go beyond Bytes.
	Reserve int64
	// Reclaimable is what the memory cache gives back once memory is low.
	Reclaimable int64
	// Held is what the open connections and requests are known to hold.
	Held int64
	// IncludesSockets is set if the kernel's socket buffers count against the node's limit. Sockets is their part of Held.
	IncludesSockets bool
	Sockets         int64
	// Unchecked is the most that they may hold besides. Only the next garbage collection will show.
	Unchecked int64
	// Collections is the number of garbage collections that have ended.
	Collections int64
}
