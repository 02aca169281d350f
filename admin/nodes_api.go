package admin

// nodes_api.go lists the cluster's nodes and lets operators mark them as out, in or gone.

import (
	"fmt"
	"net/http"
	"time"
)

// NodeList is the response to GET /v1/nodes.
type NodeList struct {
	// Clustered is false if the node is not in a cluster.
	Clustered bool   `json:"clustered"`
	Nodes     []Node `json:"nodes"`
	// Out lists the nodes and sites that operators have removed from DNS, and Gone the nodes that they
	// have declared permanently removed.
	Out  []NodeChangeRecord `json:"out,omitempty"`
	Gone []NodeChangeRecord `json:"gone,omitempty"`
	// Warnings says why a change may not do what its author means.
	Warnings []string `json:"warnings,omitempty"`
}

// Node is a cluster member, as seen by the responding node.
type Node struct {
	Name string `json:"name"`
	Self bool   `json:"self"`
	Site string `json:"site,omitempty"`
	// Status is alive, suspect, dead or left. Since is when it last changed.
	Status string    `json:"status"`
	Since  time.Time `json:"since"`
	// Phase is joining, fenced, serving, draining or leaving.
	Phase   string     `json:"phase"`
	Address string     `json:"address"`
	Public  []string   `json:"public"`
	Place   *NodePlace `json:"place,omitempty"`
	Version string     `json:"version,omitempty"`
	Boot    uint64     `json:"boot"`
	Weight  int        `json:"weight"`
	// Stream reports whether the responding node has an open connection to this one.
	Stream bool       `json:"stream"`
	Heard  *time.Time `json:"heard,omitempty"`
	Out    bool       `json:"out"`
	Gone   bool       `json:"gone"`
	// Load has the same unit as Capacity.
	Load     float64 `json:"load"`
	Capacity float64 `json:"capacity"`
	Cold     bool    `json:"cold"`
	// OpenRequests counts the clients' requests in progress. It is absent if the node is not connected, or runs 0.13.
	OpenRequests *uint32 `json:"open_requests,omitempty"`
	// SkewSeconds is how far the node's clock is ahead of the responding node's.
	SkewSeconds  float64  `json:"skew_seconds"`
	FailedProbes []string `json:"failed_probes,omitempty"`
	// Overloaded means that the HTTP/3 probes in FailedProbes failed while the node refused handshakes.
	Overloaded bool `json:"overloaded,omitempty"`
	// DNSOmitted is why the responding node leaves this one out of its DNS answers, if it is a name server.
	DNSOmitted string `json:"dns_omitted,omitempty"`
}

// NodePlace is a node's geographic location, in degrees.
type NodePlace struct {
	Lat float64 `json:"lat"`
	Lon float64 `json:"lon"`
}

// NodeChangeRecord records an operator's change to the node or site Key: the token By made it on Node
// at Time.
type NodeChangeRecord struct {
	Key  string    `json:"key"`
	By   string    `json:"by"`
	Node string    `json:"node"`
	Time time.Time `json:"time"`
}

// NodeChange is the body of POST /v1/nodes.
type NodeChange struct {
	// Action is out, in or gone.
	Action string `json:"action"`
	// Target is a node or, for out and in, a site.
	Target string `json:"target,omitempty"`
	// DryRun returns the warnings, and changes nothing.
	DryRun bool `json:"dry_run,omitempty"`
	// By is the name of the request's token. The handler sets it.
	By string `json:"-"`
}

// ClusterStatus summarizes the cluster in GET /v1/status.
type ClusterStatus struct {
	Phase   string `json:"phase"`
	Address string `json:"address"`
	// Members counts all known nodes, including this one. The fields below divide them by status.
	Members int      `json:"members"`
	Alive   int      `json:"alive"`
	Left    int      `json:"left"`
	Gone    int      `json:"gone"`
	Silent  []string `json:"silent,omitempty"`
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
