package node

import (
	"strings"
	"testing"
	"time"

	"edgecdn/origin/pool"
)

func TestDeadOriginInPlainWords(t *testing.T) {
	since := time.Now().Add(-6 * time.Minute)
	const cause = "the whole error"
	for _, test := range []struct {
		fault       pool.Fault
		onlyRequest bool
		onlyCheck   bool
		want        string
	}{
		{fault: pool.Fault{Kind: pool.FaultRefused}, want: "refuses connections"},
		{fault: pool.Fault{Kind: pool.FaultSocketMissing}, want: "does not exist"},
		{fault: pool.Fault{Kind: pool.FaultSocketForbidden}, want: "denies permission to connect"},
		{fault: pool.Fault{Kind: pool.FaultDNS}, want: "cannot be found in DNS"},
		{fault: pool.Fault{Kind: pool.FaultUnroutable}, want: "cannot be reached"},
		{fault: pool.Fault{Kind: pool.FaultCertificate}, want: "has a certificate that is not accepted"},
		{fault: pool.Fault{Kind: pool.FaultHandshake}, want: "fails the TLS handshake"},
		{fault: pool.Fault{Kind: pool.FaultTimeout}, want: "does not respond in time"},
		{fault: pool.Fault{Kind: pool.FaultClosed}, want: "closes connections without a response"},
		{fault: pool.FaultOf(pool.StatusError(503)), onlyRequest: true, want: "responds with 503"},
		{fault: pool.FaultOf(pool.StatusError(404)), onlyCheck: true, want: "responds to health checks with 404"},
	} {
		for _, e := range []pool.EndpointState{
			{Address: "a:80", Up: true, Breaker: "open", InRow: 3, LastError: cause, LastFault: test.fault, FailingSince: since},
			{Address: "a:80", Probed: true, Breaker: "closed", ProbeError: cause, ProbeFault: test.fault, Since: since},
		} {
			if (e.Probed && test.onlyRequest) || (!e.Probed && test.onlyCheck) {
				continue
			}
			alone := pool.State{Endpoints: []pool.EndpointState{e}}
			got := originPool.problems("web", alone)
			wantProblems(t, got, "critical | origin web is down | a:80 "+test.want)
			if !got[0].Since.Equal(since) {
				t.Errorf("%s: down since %v, want %v", test.want, got[0].Since, since)
			}
			paired := pool.State{Endpoints: []pool.EndpointState{e, {Up: true, Breaker: "closed"}}}
			wantProblems(t, originPool.problems("web", paired),
				"degraded | origin web: a:80 is down | it "+test.want+"; 1 of 2 endpoints left")
			if whole := endpointsOf(alone, alone)[0].Error; !strings.HasSuffix(whole, cause) {
				t.Errorf("edge origins has %q, want the whole error %q", whole, cause)
			}
		}
	}
}
