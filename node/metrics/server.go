package metrics

// server.go has the metrics of client connections and requests.

import (
	"strconv"
	"sync/atomic"

	"edgecdn/admin"
	"edgecdn/admin/view"
	"edgecdn/request/access"
	"edgecdn/request/message"
	"edgecdn/request/route"
	"edgecdn/server/gate"
	"edgecdn/server/logsend"
)

// protocolNames are the values of the protocol label, indexed by message.Proto - 1.
var protocolNames = [...]string{"h1", "h2", "h3"}

// byProtocol emits a counter for each protocol.
func (emit Emitter) byProtocol(name, help string, values *[len(protocolNames)]atomic.Uint64) {
	for i := range values {
		emit.Counter(name, help, values[i].Load(), admin.Label{Name: "protocol", Value: protocolNames[i]})
	}
}

func (emit Emitter) UncacheableCounts(counts map[view.HostReason]uint64) {
	for key, n := range counts {
		emit.Counter("edge_uncacheable_responses_total", "Responses that could not be stored, except 5xx.", n,
			admin.Label{Name: "host", Value: key.Host}, admin.Label{Name: "reason", Value: key.Reason})
	}
}

func (emit Emitter) Hosts(s *gate.Stats, shown map[string]bool) {
	for _, host := range s.Hosts() {
		if !shown[host.Name] {
			continue
		}
		name := admin.Label{Name: "host", Value: host.Name}
		emit.Counter("edge_host_response_body_bytes_total", "Response body bytes sent.", host.Bytes.Load(), name)
		emit.Counter("edge_host_client_errors_total", "4xx responses.", host.ClientErrors.Load(), name)
		emit.Counter("edge_host_errors_total", "5xx responses.", host.Errors.Load(), name)
		for p := range host.Requests {
			for o := range host.Requests[p] {
				// Most combinations never occur, so zero counters are omitted.
				if n := host.Requests[p][o].Load(); n > 0 {
					emit.Counter("edge_requests_total", "Client requests served.", n,
						name, admin.Label{Name: "protocol", Value: protocolNames[p]}, admin.Label{Name: "outcome", Value: message.OutcomeTokens[o]})
				}
			}
		}
	}
}

func (emit Emitter) Server(s *gate.Stats) {
	for p := range s.Status {
		for class := range s.Status[p] {
			emit.Counter("edge_responses_total", "Responses by status class.", s.Status[p][class].Load(),
				admin.Label{Name: "protocol", Value: protocolNames[p]}, admin.Label{Name: "status", Value: strconv.Itoa(class+1) + "xx"})
		}
	}
	for o := range s.Latency {
		h := &s.Latency[o]
		emit.histogram("edge_request_duration_seconds", "Time from request header to last response byte.",
			gate.LatencyBounds[:], h, admin.Label{Name: "outcome", Value: message.OutcomeTokens[o]})
	}
	emit.byProtocol("edge_response_body_bytes_total", "Response body bytes sent.", &s.BytesSent)
	emit.byProtocol("edge_request_body_bytes_total", "Request body bytes received.", &s.BytesReceived)
	emit.byProtocol("edge_connections_accepted_total", "Client connections accepted.", &s.ConnectionsAccepted)
	for p := range s.ConnectionsOpen {
		emit.Gauge("edge_connections", "Open client connections.", float64(s.ConnectionsOpen[p].Load()), admin.Label{Name: "protocol", Value: protocolNames[p]})
	}
	emit.longLived(s)
	emit.Tagged(&s.Log)
	emit.shares(SharedHandlers, &s.HandlerShares)
	emit.shares(SharedLasting, &s.LastingShares)
	emit.shareRefusals(SharedConnections, s.ConnectionShares.Refused.Load())
	overMemoryShare := s.MemoryShares.Refused.Load() // once, because limitTotals subtracts one sample from the other
	emit.shareRefusals(SharedMemory, overMemoryShare)
	emit.ShareHolders(SharedMemory, s.MemoryShares.Holders())
	emit.shares(SharedUnreadResponses, &s.ParkedShares)
	for _, refused := range []struct {
		reason string
		count  uint64
	}{
		{"handlers", s.HandlersRefused.Load()},
		{"lasting", s.LastingRefused.Load()},
		{"memory", s.MemoryRefused.Load() + overMemoryShare},
		{"header_bytes", s.HeadersRefused.Load()},
		{"early_data", s.Early.Load()},
		{"malformed", s.Malformed.Load()},
		{"access", s.Denied.Load()},
		{"body_bytes", s.BodiesRefused.Load()},
	} {
		emit.Counter("edge_requests_refused_total", "Requests refused before the cache lookup.", refused.count,
			admin.Label{Name: "reason", Value: refused.reason})
	}
	for i, name := range gate.RefusalNames {
		emit.Counter("edge_connections_refused_total", "Connections refused by a limit.", s.ConnectionsRefused[i].Load(),
			admin.Label{Name: "limit", Value: name})
	}
	const prefetches, prefetchesHelp = "edge_prefetches_total", "Prefetches that edge has offered, served or refused."
	emit.Counter(prefetches, prefetchesHelp, s.PrefetchesServed.Load(), admin.Label{Name: "result", Value: "served"})
	emit.Counter(prefetches, prefetchesHelp, s.PrefetchesRefused.Load(), admin.Label{Name: "result", Value: "refused"})
	emit.Counter("edge_prefetch_body_bytes_total", "Response body bytes sent for prefetching.", s.PrefetchBytes.Load())
	const proxy, proxyHelp = "edge_proxy_protocol_refused_total", "Connections with a missing, malformed or untrusted PROXY header."
	emit.Counter(proxy, proxyHelp, s.ProxyRefused.Load(), admin.Label{Name: "reason", Value: "malformed"})
	emit.Counter(proxy, proxyHelp, s.ProxyUntrusted.Load(), admin.Label{Name: "reason", Value: "untrusted"})
	emit.Tagged(s)
}

func (emit Emitter) Routes(s *route.Stats) {
	const name, help = "edge_rules_combined_total", "Rule combinations merged; not kept if the host's limit is reached."
	emit.Counter(name, help, s.Combined.Load(), admin.Label{Name: "kept", Value: "yes"})
	emit.Counter(name, help, s.Passing.Load(), admin.Label{Name: "kept", Value: "no"})
	emit.Counter("edge_routes_dropped_total", "Compiled routes that made room for others.", s.Dropped.Load())
}

func (emit Emitter) Access(s *access.Stats) {
	const name, help = "edge_access_denied_total", "Requests denied by access control."
	emit.Counter(name, help, s.Addresses.Load(), admin.Label{Name: "reason", Value: "address"})
	emit.Counter(name, help, s.Rates.Load(), admin.Label{Name: "reason", Value: "rate"})
	emit.Counter(name, help, s.Passwords.Load(), admin.Label{Name: "reason", Value: "password"})
	emit.Counter(name, help, s.PasswordQueue.Load(), admin.Label{Name: "reason", Value: "password_queue"})
	emit.Counter(name, help, s.Signatures.Load(), admin.Label{Name: "reason", Value: "signature"})
	emit.Counter(name, help, s.ForwardAuth.Load(), admin.Label{Name: "reason", Value: "ask"})
}

func (emit Emitter) Uplink(s gate.UplinkState) {
	const help = "Share of server.limits.bandwidth that clients need, at most 10 Mbit/s each. Absent without that key."
	if s.Stated != 0 {
		emit.Gauge("edge_uplink_load", help, s.Load)
	}
}

func (emit Emitter) LogDestinations(destinations []logsend.State) {
	for _, d := range destinations {
		emit.Tagged(d.Stats, admin.Label{Name: "origin", Value: d.Origin})
	}
}
