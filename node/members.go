package node

// members.go implements the admin API for listing and changing cluster members.

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"edgecdn/admin"
	"edgecdn/cluster"
)

// listNodes lists the cluster's members for the admin API.
func (n *node) listNodes() admin.NodeList {
	list := admin.NodeList{Nodes: []admin.Node{}}
	if n.state.currentPhase() == phaseStarting || n.cluster == nil {
		return list
	}
	list.Clustered = true
	var omitted map[string]string
	if n.dns != nil {
		omitted = n.dns.Omitted()
	}
	for _, m := range n.cluster.Members() {
		described := describeNode(&m)
		described.DNSOmitted = omitted[m.Name]
		list.Nodes = append(list.Nodes, described)
	}
	for _, f := range n.cluster.Facts().All(cluster.KindOut) {
		list.Out = append(list.Out, admin.NodeChangeRecord{Key: f.Key, By: string(f.Value), Node: f.Node, Time: f.Time})
	}
	for _, f := range n.cluster.Facts().All(cluster.KindGone) {
		list.Gone = append(list.Gone, admin.NodeChangeRecord{Key: f.Key, By: string(f.Value), Node: f.Node, Time: f.Time})
	}
	return list
}

func describeNode(m *cluster.Member) admin.Node {
	a := admin.Node{
		Name: m.Name, Site: m.Site, Self: m.Self, Status: m.Status.String(), Phase: m.Phase.String(), Since: m.StatusChangedAt.UTC(),
		Address: m.Address.String(), Version: m.Version, Boot: m.BootCount, Weight: m.Weight, Stream: m.StreamUp || m.Self,
		Gone: m.DeclaredGone, Out: m.OutOfService, Load: m.Report.Load, Capacity: m.Report.Capacity, Cold: m.Report.Cold,
		SkewSeconds: m.ClockSkew.Seconds(), Public: []string{},
	}
	if !m.LastHeartbeatAt.IsZero() {
		heard := m.LastHeartbeatAt.UTC()
		a.Heard = &heard
	}
	if a.Stream { // otherwise the report is old
		a.OpenRequests = m.Report.OpenRequests
	}
	if m.Place.Known {
		a.Place = &admin.NodePlace{Lat: m.Place.Lat, Lon: m.Place.Lon}
	}
	for _, p := range m.PublicAddresses {
		for _, listener := range []struct {
			scheme string
			port   uint16
		}{{"http", p.HTTP}, {"https", p.HTTPS}, {"h3", p.H3}} {
			if listener.port != 0 {
				a.Public = append(a.Public, listener.scheme+"://"+netip.AddrPortFrom(p.IP, listener.port).String())
			}
		}
	}
	for _, p := range m.Report.Probes {
		if !p.OK {
			name, overloaded := strings.CutSuffix(p.Name, overloadedProbeSuffix)
			a.FailedProbes = append(a.FailedProbes, name)
			a.Overloaded = a.Overloaded || overloaded
		}
	}
	return a
}

// changeNodes takes a node or PoP out of service, returns it to service, or declares a node gone.
func (n *node) changeNodes(change admin.NodeChange) error {
	if n.state.currentPhase() == phaseStarting || n.cluster == nil {
		return errors.New("this node is not in a cluster: see the cluster section of the configuration")
	}
	facts := n.cluster.Facts()
	switch change.Action {
	case "out", "in":
		key, err := n.outOfServiceFactKey(change.Target)
		if err != nil {
			return err
		}
		if change.Action == "in" {
			if n.isRunning(change.Target) {
				return errors.Join(facts.Delete(cluster.KindOut, key), facts.Delete(cluster.KindGone, change.Target))
			}
			return facts.Delete(cluster.KindOut, key)
		}
		return facts.Set(cluster.KindOut, key, []byte(change.By), time.Time{})
	case "gone":
		for _, m := range n.cluster.Members() {
			if m.Name == change.Target && (m.Self || m.Status == cluster.Alive) {
				return fmt.Errorf("%s is still alive: stop it before declaring it gone", m.Name)
			}
			if m.Name == change.Target {
				return facts.Set(cluster.KindGone, m.Name, []byte(change.By), time.Time{})
			}
		}
		return fmt.Errorf("no node is named %q: edge nodes lists all nodes", change.Target)
	}
	return fmt.Errorf("%q is not a valid action: use out, in or gone", change.Action)
}

func (n *node) isRunning(name string) bool {
	return slices.ContainsFunc(n.cluster.Members(), func(m cluster.Member) bool {
		return m.Name == name && (m.Status == cluster.Alive || m.Status == cluster.Suspect)
	})
}

// outOfServiceError returns why this node cannot be a member of its cluster, or nil.
func (n *node) outOfServiceError() *string {
	if n.state.currentPhase() != phaseStarting && n.cluster != nil {
		if err := n.cluster.SizeLimitError(); err != nil {
			return new(err.Error())
		}
	}
	return n.state.outOfServiceReason.Load()
}

// outOfServiceFactKey returns the fact key for the node named target or, if there is none, for the PoP
// with that name.
func (n *node) outOfServiceFactKey(target string) (string, error) {
	site := false
	for _, m := range n.cluster.Members() {
		if m.Name == target {
			return cluster.NodeOutOfServiceKey(target), nil
		}
		site = site || m.Site == target
	}
	if !site {
		return "", fmt.Errorf("no node or PoP is named %q: edge nodes lists all nodes", target)
	}
	return cluster.SiteOutOfServiceKey(target), nil
}

// replicateRevocation replicates the revocation of a token to the cluster.
func (n *node) replicateRevocation(hash, name string) error {
	if n.state.currentPhase() == phaseStarting || n.cluster == nil {
		return nil
	}
	return n.cluster.Facts().Set(cluster.KindRevoked, hash, []byte(name), time.Time{})
}

// clusterStatus summarizes the cluster for edge status. It returns nil without a cluster.
func (n *node) clusterStatus() *admin.ClusterStatus {
	if n.cluster == nil {
		return nil
	}
	st := &admin.ClusterStatus{Phase: n.cluster.Self().Phase.String(), Address: n.cluster.Address().String()}
	for _, m := range n.cluster.Members() {
		st.Members++
		switch {
		case m.DeclaredGone:
			st.Gone++
		case m.Status == cluster.Alive:
			st.Alive++
		case m.Status == cluster.Left:
			st.Left++
		default:
			st.Silent = append(st.Silent, m.Name)
		}
	}
	return st
}
