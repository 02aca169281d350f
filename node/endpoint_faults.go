package node

// endpoint_faults.go says in plain words why an endpoint is down. edge origins has the whole error.

import (
	"fmt"

	"edgecdn/origin/pool"
)

var faultWords = map[pool.FaultKind]string{
	pool.FaultSocketMissing:   "does not exist",
	pool.FaultSocketForbidden: "denies permission to connect",
	pool.FaultRefused:         "refuses connections",
	pool.FaultDNS:             "cannot be found in DNS",
	pool.FaultUnroutable:      "cannot be reached",
	pool.FaultCertificate:     "has a certificate that is not accepted",
	pool.FaultHandshake:       "fails the TLS handshake",
	pool.FaultTimeout:         "does not respond in time",
	pool.FaultClosed:          "closes connections without a response",
}

// describeFault returns the predicate of a sentence about an endpoint that is down, such as "refuses connections".
// The result is "" if there are no plain words for it.
func describeFault(e *pool.EndpointState) string {
	fault := e.LastFault
	verb := "responds"
	if e.Probed && !e.Up {
		fault = e.ProbeFault
		verb = "responds to health checks"
	}
	if fault.Kind == pool.FaultStatus {
		return fmt.Sprintf("%s with %d", verb, fault.Status)
	}
	return faultWords[fault.Kind]
}
