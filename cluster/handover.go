package cluster

// handover.go lets a new process take over this node's membership during a restart.

const socketOwner = "cluster"

// HandOver prepares for another process to continue as this node. When Run ends, it does not
// announce a departure and leaves each Conn open, so that calls in flight can finish.
func (c *Cluster) HandOver() { c.transport.handedOver.Store(true) }
