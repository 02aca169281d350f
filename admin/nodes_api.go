package admin

// nodes_api.go lists the cluster's nodes and lets operators mark them as out, in or gone.

import (
	"fmt"
	"net/http"
	"time"
)

// NodeList is the response to GET /v1/nodes.
type NodeList struct {
	// False if the node is not in a cluster.
	Clustered bool   `json:"clustered"`
	Nodes     []Node `json:"nodes"`
	// The nodes and PoPs that operators have removed from DNS.
	Out  []NodeChangeRecord `json:"out,omitempty"`
	Gone []NodeChangeRecord `json:"gone,omitempty"` // The nodes that operators have declared permanently removed.
	// Why a change may not do what its author means.
	Warnings []string `json:"warnings,omitempty"`
}

// Node is a cluster member, as seen by the responding node.
type Node struct {
	Name string `json:"name"`           // The node's name.
	Self bool   `json:"self"`           // This is the node that handled the request.
	Site string `json:"site,omitempty"` // The node's PoP.
	// Membership status.
	Status string    `json:"status" jsonschema:"enum=alive,enum=suspect,enum=dead,enum=left,enum=unknown"`
	Since  time.Time `json:"since"` // When the status last changed.
	// The node's lifecycle phase.
	Phase   string     `json:"phase" jsonschema:"enum=joining,enum=fenced,enum=serving,enum=draining,enum=leaving,enum=unknown"`
	Address string     `json:"address"` // Address of the node's cluster listener.
	Public  []string   `json:"public"`  // A public address, such as h3://192.0.2.1:443.
	Place   *NodePlace `json:"place,omitempty"`
	Version string     `json:"version,omitempty"` // Version of edge.
	Boot    uint64     `json:"boot"`              // A counter that increases with each start.
	Weight  int        `json:"weight"`            // The node's relative share of clients.
	// This node has an open connection to the listed node.
	Stream bool       `json:"stream"`
	Heard  *time.Time `json:"heard,omitempty"` // Time of the last heartbeat.
	Out    bool       `json:"out"`             // An operator has removed the node or its PoP from DNS.
	Gone   bool       `json:"gone"`            // An operator has declared the node gone.
	// Current load, in the same unit as capacity.
	Load     float64 `json:"load"`
	Capacity float64 `json:"capacity"` // The load that the node can handle.
	Cold     bool    `json:"cold"`     // The node's cache is empty.
	// The clients' requests in progress; those of a restart's old process count as one.
	// Absent if the node is not connected, or runs release 0.13.
	OpenRequests *uint32 `json:"open_requests,omitempty"`
	// How far the node's clock is ahead, in seconds.
	SkewSeconds  float64  `json:"skew_seconds"`
	FailedProbes []string `json:"failed_probes,omitempty"` // A listener that fails the node's own health check.
	// The node fails its own HTTP/3 check because it is overloaded and refuses handshakes.
	Overloaded bool `json:"overloaded,omitempty"`
	// Why this node leaves the listed node out of its DNS answers. Only a name server sets it.
	DNSOmitted string `json:"dns_omitted,omitempty"`
}

// NodePlace is a node's geographic location, in degrees.
type NodePlace struct {
	Lat float64 `json:"lat"` // Latitude.
	Lon float64 `json:"lon"` // Longitude.
}

// NodeChangeRecord records an operator's change to the node or site Key: the token By made it on Node
// at Time.
type NodeChangeRecord struct {
	Key  string    `json:"key"`  // The node's name. In the out list: node/NAME or site/NAME.
	By   string    `json:"by"`   // The token that made the change.
	Node string    `json:"node"` // The node that received the change.
	Time time.Time `json:"time"` // When the change was made.
}

// NodeChange is the body of POST /v1/nodes.
type NodeChange struct {
	// out removes the target from DNS, in puts it back, and gone declares a dead node permanently removed.
	Action string `json:"action" jsonschema:"enum=out,enum=in,enum=gone"`
	// A node or, for out and in, a PoP.
	Target string `json:"target,omitempty"`
	// Returns the warnings, and changes nothing.
	DryRun bool `json:"dry_run,omitempty"`
	// By is the name of the request's token. The handler sets it.
	By string `json:"-"`
}

// ClusterStatus summarizes the cluster in GET /v1/status.
type ClusterStatus struct {
	Phase   string `json:"phase"`   // The phase that other nodes see.
	Address string `json:"address"` // The address that other nodes connect to.
	// All known nodes, including this one. The other counts divide them by status.
	Members int      `json:"members"`
	Alive   int      `json:"alive"`            // Number of nodes.
	Left    int      `json:"left"`             // Number of nodes.
	Gone    int      `json:"gone"`             // Number of nodes.
	Silent  []string `json:"silent,omitempty"` // A node that is suspect or dead.
}

const nodeChangeBytesMax = 4 << 10

func (s *Server) listNodes(w http.ResponseWriter, _ *http.Request) {
	s.writeNodes(w, NodeChange{})
}

func (s *Server) writeNodes(w http.ResponseWriter, change NodeChange) {
	list := s.sources.Nodes()
	list.Nodes, list.Warnings = append([]Node{}, list.Nodes...), change.warnings(list.Nodes)
	writeJSON(w, http.StatusOK, list)
}

// changeNodes applies a NodeChange on this node and responds with the node list. It does not wait for
// the change to reach the other nodes.
func (s *Server) changeNodes(w http.ResponseWriter, r *http.Request) {
	c := credentialOf(r)
	var change NodeChange
	body := http.MaxBytesReader(w, r.Body, nodeChangeBytesMax)
	if err := readJSON(body, &change, `{"action":"out","target":"edge-fra-1"}`); err != nil {
		writeProblem(w, http.StatusBadRequest, err.Error())
		return
	}
	if change.DryRun {
		s.writeNodes(w, change)
		return
	}
	change.By = c.name
	action := fmt.Sprintf("nodes %.20q %.80q", change.Action, change.Target)
	if err := s.sources.ChangeNode(change); err != nil {
		s.audit.record(c, r, action, http.StatusConflict, err.Error())
		writeProblem(w, http.StatusConflict, err.Error())
		return
	}
	s.audit.record(c, r, action, http.StatusOK, "done")
	s.writeNodes(w, change)
}
