package node

// What is to be known of TLS: how long certificates last, and what handshakes come to.

import (
	"edgecdn/admin"
	"edgecdn/certs"
	"edgecdn/server"
)

func (emit emitter) tls(s *server.TLSStats) {
	emit.counter("edge_tls_resumed_total", "TLS connections over TCP that a session ticket made cheap.", s.Resumed.Load())
	emit.counter("edge_tls_unknown_names_total", "TLS handshakes for a name in no certificate, or for none.", s.UnknownNames.Load())
	emit.counter("edge_tls_certificate_reloads_total", "Certificates read again because their files changed.", s.Reloaded.Load())
	emit.counter("edge_tls_certificate_reload_failures_total", "Changed certificates that could not be read; the one before stays in force.", s.ReloadsFailed.Load())
}

func (emit emitter) certificates(all []server.CertificateStatus, missing int) {
	emit.gauge("edge_tls_acme_missing_certificates", "Names configured for ACME that have no valid certificate.", float64(missing))
	for _, c := range all {
		emit.gauge("edge_tls_certificate_expiry_timestamp_seconds", "When the certificate in force ends, by the first name in it and the kind of its key.",
			float64(c.NotAfter.Unix()), admin.Label{Name: "name", Value: c.Name}, admin.Label{Name: "key", Value: c.Key})
		emit.gauge("edge_tls_certificate_lifetime_seconds", "How long the certificate in force is valid in all, by the first name in it and the kind of its key.",
			c.NotAfter.Sub(c.NotBefore).Seconds(), admin.Label{Name: "name", Value: c.Name}, admin.Label{Name: "key", Value: c.Key})
	}
}

func (emit emitter) acme(s *certs.Stats) {
	emit.counter("edge_tls_acme_copied_total", "Certificates received from other nodes.", s.Copied.Load())
	emit.counter("edge_tls_acme_damaged_total", "Stored certificates and accounts that could not be loaded.", s.Damaged.Load())
	emit.counter("edge_tls_acme_failures_total", "Failed attempts of this node to obtain a certificate.", s.Failures.Load())
	emit.counter("edge_tls_acme_obtained_total", "Certificates that this node obtained from the CA, including renewals.", s.Obtained.Load())
	emit.counter("edge_tls_acme_rejected_total", "Certificates and challenges of other nodes that were invalid or over a limit.", s.Rejected.Load())
	emit.counter("edge_tls_acme_write_failures_total", "Failed writes of certificates, which are then served from memory.", s.WriteFailures.Load())
}
