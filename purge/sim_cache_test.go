package purge

import (
	"context"
	"fmt"

	"edgecdn/cache/purged"
)

const simURLs = 6

// simCache models the cache's purges and its fence. All of its objects are on disk.
type simCache struct {
	order, purgeAllOrder, fenceOrder, sweptOrder uint64
	byURL                                        [simURLs]uint64
	disk                                         *simDisk
}

type simDisk struct {
	logIncarnation Incarnation
	objects        []simObject
}

// simObject is a stored response, with its local order and the sim.contentClock time of its origin
// fetch.
type simObject struct {
	url         int
	order       uint64
	fetchedAt   int
	lostPurgeAt int // see newestLostPurgeTime
}

func (c *simCache) raisePurgeOrders(order uint64, all []purged.Purge) {
	for _, p := range all {
		if p.Kind == purged.Everything {
			c.purgeAllOrder = max(c.purgeAllOrder, order)
			continue
		}
		c.byURL[simURL(p)] = max(c.byURL[simURL(p)], order)
	}
}

func simURL(p purged.Purge) (url int) { _, _ = fmt.Sscanf(p.Name, "/%d", &url); return url }

func (c *simCache) Purge(all []purged.Purge) (uint64, error) {
	c.order++
	c.raisePurgeOrders(c.order, all)
	return c.order, nil
}

func (c *simCache) Replay(order uint64, all []purged.Purge) error {
	c.raisePurgeOrders(order, all)
	return nil
}

func (c *simCache) CountPurge(context.Context, []purged.Purge) (n purged.Count, err error) {
	return n, nil
}
func (c *simCache) PurgeCount(uint64) (n purged.Count, ok bool) { return n, false }
func (c *simCache) CountMemory(context.Context, uint64) error   { return nil }
func (c *simCache) SweptOrder() uint64                          { return c.sweptOrder }

func (c *simCache) isUnpurged(o simObject) bool {
	return o.order >= max(c.purgeAllOrder, c.byURL[o.url])
}

func (c *simCache) sweep() {
	kept := c.disk.objects[:0]
	for _, o := range c.disk.objects {
		if c.isUnpurged(o) {
			kept = append(kept, o)
		}
	}
	c.disk.objects, c.sweptOrder = kept, c.order
}
