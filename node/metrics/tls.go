package metrics

// tls.go has the metrics of TLS handshakes, certificates and ACME.

import (
	"edgecdn/admin"
	"edgecdn/server"
)

func (emit Emitter) DemandFault(fault error) {
	const help = "1 if the application of acme.ask does not answer or approves every name, or if renewals or first orders on demand keep failing."
	failing := 0.0
	if fault != nil {
		failing = 1
	}
	emit.Gauge("edge_tls_acme_on_demand_failing", help, failing)
}

func (emit Emitter) Certificates(all []server.CertificateStatus, missing int) {
	emit.Gauge("edge_tls_acme_missing_certificates", "ACME names without a valid certificate.", float64(missing))
	for _, c := range all {
		emit.Gauge("edge_tls_certificate_expiry_timestamp_seconds", "Certificate expiry, by first name and key type.",
			float64(c.NotAfter.Unix()), admin.Label{Name: "name", Value: c.Name}, admin.Label{Name: "key", Value: c.Key})
		emit.Gauge("edge_tls_certificate_lifetime_seconds", "Total certificate validity period.",
			c.NotAfter.Sub(c.NotBefore).Seconds(), admin.Label{Name: "name", Value: c.Name}, admin.Label{Name: "key", Value: c.Key})
	}
}
