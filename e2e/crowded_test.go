package e2e

import (
	"fmt"
	"testing"

	"edgecdn/server/gate"
)

// Silent WebSockets and event streams outlast the idle connections that were opened after them.
func TestLongLivedRequestsOnCrowdedNode(t *testing.T) {
	full(t)
	o := startLongLivedOrigin(t, false)
	limits := fmt.Sprintf("limits: {connections: 80, header_timeout: %v, stall_timeout: %[1]v}", gate.CrowdedIdleTimeout)
	n := longLivedConfig{server: limits}.start(t, o.URL)
	var sockets, events []*duplexStream
	for range 70 { // with the next six, over 15/16 of the limit
		sockets = append(sockets, openWebSocket(t, n, "h1", "/gorilla"))
	}
	for _, protocol := range []string{"h1s", "h2", "h3"} {
		sockets = append(sockets, openWebSocket(t, n, protocol, "/gorilla"))
		events = append(events, openEvents(t, n, protocol, "/events"))
	}
	for _, protocol := range []string{"h1", "h2", "h3"} {
		newClient(t, n, protocol).get(t, "/").want(t, 200, ".*")
	}
	for _, protocol := range []string{"h1", "h2", "h3"} {
		awaitMetric(t, n, 1, "edge_protocol_events_total", `protocol="`+protocol+`"`, `event="idle_crowded"`)
	}
	awaitMetric(t, n, float64(len(sockets)+len(events)), "edge_connections")

	for _, s := range sockets {
		s.echoFrame(t, "still open")
	}
	o.publish(t, 1)
	for _, s := range events {
		s.wantEvents(t, 1)
	}
}
