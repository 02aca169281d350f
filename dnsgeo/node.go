package dnsgeo

import (
	"net/netip"
	"strings"
	"time"

	"edgecdn/dnsgeo/geo"
)

// Node is a node of the CDN: either a cluster member or a static node.
type Node struct {
	Name string
	Site string
	// Coordinates is the position of the site, or nil if unknown.
	Coordinates *geo.Point
	// Addresses are the node's public addresses.
	Addresses []netip.Addr
	// Port is the HTTPS port; 0 means 443.
	Port int
	// HTTPS is set if the node has an HTTPS listener, and H2 and H3 if it supports those protocols. For
	// a cluster member, H3 also requires that its own HTTP/3 check passes.
	HTTPS, H2, H3 bool
	// Weight is the node's relative share of its site's clients; 0 means 100.
	Weight int
	// Warning describes a problem in the node's settings. It is reported unless the node is taken out.
	Warning string

	// Excluded is the reason why the node must not appear in answers, such as ExcludedDead. It is ""
	// for a node that is serving.
	Excluded string
	// Unreachable is a public address that this name server reached before and now cannot, if there is one.
	Unreachable netip.AddrPort
	// Cold is set if the node has lost its cache and has not refilled it yet.
	Cold bool
	// Lag is how far the node is behind on purges.
	Lag time.Duration
	// Load is a percentage of the node's capacity, and may exceed 100.
	Load int
	// Shed is the percentage of the node's clients that are sent to other nodes. The responder computes
	// it from Load.
	Shed int
}

// isTakenOut reports whether an operator has excluded the node, by a command or by its weight.
func (n *Node) isTakenOut() bool { return strings.HasPrefix(n.Excluded, ExcludedByOperator) }

// Reasons for excluding a node from answers. The exported ones are values of Node.Excluded.
const (
	ExcludedDead       = "dead"
	ExcludedDraining   = "draining"
	ExcludedJoining    = "joining"
	ExcludedByOperator = "taken out"
	ExcludedUnhealthy  = "unhealthy"
	excludedCold       = "cold"
	excludedLagging    = "behind on purges"
	excludedOverloaded = "over capacity"
)
