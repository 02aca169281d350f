package node

import (
	"strings"
	"testing"
	"time"

	"edgecdn/origin/pool"
)

func TestDeadOriginInPlainWords(t *testing.T) {
	since := time.Now().Add(-6 * time.Minute)
	for _, test := range []struct{ request, check, want string }{
		{"connection_refused: dial tcp 192.0.2.1:80: connect: connection refused", "dial tcp 192.0.2.1:80: connect: connection refused", "refuses connections"},
		{"connection_refused: dial unix /a: connect: no such file or directory", "dial unix /a: connect: no such file or directory", "does not exist"},
		{"connection_refused: dial unix /a: connect: permission denied", "dial unix /a: connect: permission denied", "denies permission to connect"},
		{"dns_timeout: no answer in time", "dial tcp: lookup shop: no such host", "cannot be found in DNS"},
		{"destination_ip_unroutable: no route to host", "connect: network is unreachable", "cannot be reached"},
		{"tls_certificate_error: expired", "tls: failed to verify certificate: x509: expired", "has a certificate that is not accepted"},
		{"tls_alert_received: remote error", "tls: first record does not look like a TLS handshake", "fails the TLS handshake"},
		{"connection_timeout: no connection within 5s", "no response within 2s", "does not respond in time"},
		{"connection_terminated: broken pipe", "EOF", "closes connections without a response"},
		{"status 503", "", "responds with 503"},
		{"", "status 404", "responds to health checks with 404"},
	} {
		for _, e := range []pool.EndpointState{
			{Address: "a:80", Up: true, Breaker: "open", InRow: 3, LastError: test.request, FailingSince: since},
			{Address: "a:80", Probed: true, Breaker: "closed", ProbeError: test.check, Since: since},
		} {
			cause := e.LastError + e.ProbeError
			if cause == "" {
				continue
			}
			alone := pool.State{Endpoints: []pool.EndpointState{e}}
			got := poolProblems("origin", "web", alone)
			wantProblems(t, got, "critical | origin web is down | a:80 "+test.want)
			if !got[0].Since.Equal(since) {
				t.Errorf("%s: down since %v, want %v", cause, got[0].Since, since)
			}
			paired := pool.State{Endpoints: []pool.EndpointState{e, {Up: true, Breaker: "closed"}}}
			wantProblems(t, poolProblems("origin", "web", paired),
				"degraded | origin web: a:80 is down | it "+test.want+"; 1 of 2 endpoints left")
			if whole := endpointsOf(alone, alone)[0].Error; !strings.HasSuffix(whole, cause) {
				t.Errorf("edge origins has %q, want the whole error %q", whole, cause)
			}
		}
	}
}
