package store

// disk_adaptive.go decides whether a full disk stores objects on their first request. That is right if popularity
// fades, as with news. It is wrong if popularity is steady, or if most URLs are requested only once.
//
// Two disks are simulated on a sample of the keys. One stores every object, and the other only those that have been
// requested before. Neither depends on what the real disk does. All sizes are fractions of the real disk.

import (
	"maps"
	"sync"
	"sync/atomic"
)

const (
	// simulatedObjectsMax limits the objects on a simulated disk. A smaller object than 1/simulatedObjectsMax is
	// sampled in proportion to its size, and then counts as that large.
	simulatedObjectsMax = 4096
	// simulatedKeysMax is the number of remembered keys above which the evicted ones are dropped.
	simulatedKeysMax = 3 * simulatedObjectsMax
	// writePrice is the cost of writing a byte, if fetching one costs 1. At half this price, a crawler that repeats
	// one URL in twelve flushes the disk. At twice the price, news gains nothing.
	writePrice = 1.0 / 8
	// leadMax limits the lead of either disk, so that the verdict follows a change of traffic. A flood of unique URLs
	// ends the largest lead after leadMax/writePrice, which is an eighth of the disk.
	leadMax = 1.0 / 64
)

// A requestKind is how the simulated disks treat a request.
type requestKind int

const (
	firstRequest    requestKind = iota // only the disk that stores everything stores the object
	repeatedRequest                    // both store it
	memoryHit                          // both store it, and neither saves a fetch
)

// adaptiveAdmission compares the two simulated disks.
type adaptiveAdmission struct {
	firstRequestsPay atomic.Bool // lead is positive

	mu                 sync.Mutex
	everything, second simulatedDisk
	evictions          map[uint64]evictionPoints // by fingerprint
	// lead is the bytes that only everything has saved, less those that only second has saved, less the price of
	// the additional writes.
	lead float64
}

// A simulatedDisk is a log of length 1: an object stays until that much more has been written.
type simulatedDisk struct{ written float64 }

// evictionPoints holds the value of written at which each simulated disk evicts an object.
type evictionPoints struct{ everything, second float64 }

// count records a request for an object of the given size.
func (a *adaptiveAdmission) count(h Hash, size float64, kind requestKind) {
	sampled := float64(h.Lo)/(1<<64) < size*simulatedObjectsMax
	if !sampled {
		return
	}
	size = max(size, 1.0/simulatedObjectsMax)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.makeRoom()
	points := a.evictions[fingerprintOf(h)]
	a.lead += a.everything.request(&points.everything, size, kind, true)
	a.lead -= a.second.request(&points.second, size, kind, kind != firstRequest)
	a.evictions[fingerprintOf(h)] = points
	a.lead = min(max(a.lead, -leadMax), leadMax)
	a.firstRequestsPay.Store(a.lead > 0)
}

// makeRoom prepares the map for another key; a.mu is held.
func (a *adaptiveAdmission) makeRoom() {
	if a.evictions == nil {
		a.evictions = map[uint64]evictionPoints{}
	}
	if len(a.evictions) >= simulatedKeysMax {
		maps.DeleteFunc(a.evictions, func(_ uint64, p evictionPoints) bool {
			return p.everything <= a.everything.written && p.second <= a.second.written
		})
	}
}

// request serves a request for the object that is evicted at evictAt. It returns the bytes that the origin is
// spared, less the price of any write.
func (d *simulatedDisk) request(evictAt *float64, size float64, kind requestKind, storesMiss bool) (gain float64) {
	life := *evictAt - d.written
	hit := life > 0
	if hit && kind != memoryHit {
		gain = size
	}
	reinserted := hit && life < 0.5 // a hit in the older half of the log stands for reinsertion
	if reinserted || (!hit && storesMiss) {
		d.written += size
		*evictAt = d.written + 1
		gain -= size * writePrice
	}
	return gain
}

// countRequest reports a request to the simulated disks. Keys and headers have weight too: otherwise a flood of
// redirects with long URLs would never end a lead.
func (d *Disk) countRequest(unsalted Hash, key string, meta *Meta, kind requestKind) {
	budget := int64(1)
	for _, v := range d.volumes {
		budget += v.budget.Load()
	}
	bytes := meta.Length + int64(len(key)+len(meta.Header)) + unitBytes
	d.adaptive.count(unsalted, float64(bytes)/float64(budget), kind)
}

// countHit reports a hit on the real disk to the simulated ones.
func (d *Disk) countHit(head *cachedHead) {
	d.countRequest(head.unsalted, head.decodedHead.key, &head.decodedHead.meta, repeatedRequest)
}

// unsaltedHash returns the hash by which admission recognises a key; see Config.Unsalted.
func (d *Disk) unsaltedHash(key Key) Hash {
	if d.unsalted == nil {
		return key.Hash
	}
	return d.unsalted(d.hasher, key.Text)
}
