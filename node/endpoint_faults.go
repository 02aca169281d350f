package node

// endpoint_faults.go says in plain words why an endpoint is down. edge origins has the whole error.

import "regexp"

// endpointFaults has what an endpoint does, by a pattern of the error of a request or a health check. The first
// match counts.
var endpointFaults = []struct {
	pattern *regexp.Regexp
	words   string
}{
	{regexp.MustCompile(`dial unix .*no such file or directory$`), "does not exist"},
	{regexp.MustCompile(`dial unix .*permission denied$`), "denies permission to connect"},
	{regexp.MustCompile(`connection[ _]refused`), "refuses connections"},
	{regexp.MustCompile(`dns_error|dns_timeout|no DNS answer|: lookup `), "cannot be found in DNS"},
	{regexp.MustCompile(`unroutable|no route to host|network is unreachable`), "cannot be reached"},
	{regexp.MustCompile(`tls_certificate_error|x509:`), "has a certificate that is not accepted"},
	{regexp.MustCompile(`tls_alert_received|tls_protocol_error|\btls: `), "fails the TLS handshake"},
	{regexp.MustCompile(`_timeout|i/o timeout|no response within`), "does not respond in time"},
	{regexp.MustCompile(`connection_terminated|connection reset|EOF$`), "closes connections without a response"},
	{regexp.MustCompile(`^health check fails: status (\d+)$`), "responds to health checks with $1"},
	{regexp.MustCompile(`: status (\d+)$`), "responds with $1"},
}

// describeFault returns the predicate of a sentence about an endpoint, such as "refuses connections". why is from
// endpointFailure. The result is "" if there are no plain words for it.
func describeFault(why string) string {
	for _, fault := range endpointFaults {
		if match := fault.pattern.FindStringSubmatchIndex(why); match != nil {
			return string(fault.pattern.ExpandString(nil, fault.words, why, match))
		}
	}
	return ""
}
