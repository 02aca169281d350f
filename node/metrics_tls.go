package node

// metrics_tls.go has the metrics of TLS handshakes, certificates and ACME.

import (
	"edgecdn/admin"
	"edgecdn/certs"
	"edgecdn/server"
)

func (emit emitter) tls(s *server.TLSStats) {
	emit.counter("edge_tls_resumed_total", "Resumed TLS sessions over TCP.", s.Resumed.Load())
	emit.counter("edge_tls_unknown_names_total", "Handshakes with missing or unknown SNI.", s.UnknownNames.Load())
	emit.counter("edge_tls_certificate_reloads_total", "Certificate files reloaded.", s.Reloaded.Load())
	emit.counter("edge_tls_certificate_reload_failures_total", "Failed certificate reloads; the previous certificate stays active.", s.ReloadsFailed.Load())
}

func (emit emitter) certificates(all []server.CertificateStatus, missing int) {
	emit.gauge("edge_tls_acme_missing_certificates", "ACME names without a valid certificate.", float64(missing))
	for _, c := range all {
		emit.gauge("edge_tls_certificate_expiry_timestamp_seconds", "Certificate expiry, by first name and key type.",
			float64(c.NotAfter.Unix()), admin.Label{Name: "name", Value: c.Name}, admin.Label{Name: "key", Value: c.Key})
		emit.gauge("edge_tls_certificate_lifetime_seconds", "Total certificate validity period.",
			c.NotAfter.Sub(c.NotBefore).Seconds(), admin.Label{Name: "name", Value: c.Name}, admin.Label{Name: "key", Value: c.Key})
	}
}

func (emit emitter) acme(s *certs.Stats) {
	emit.counter("edge_tls_acme_copied_total", "Certificates received from peers.", s.Copied.Load())
	emit.counter("edge_tls_acme_damaged_total", "Unreadable stored certificates and accounts.", s.Damaged.Load())
	emit.counter("edge_tls_acme_failures_total", "Failed certificate orders.", s.Failures.Load())
	emit.counter("edge_tls_acme_obtained_total", "Certificates obtained or renewed by this node.", s.Obtained.Load())
	emit.counter("edge_tls_acme_rejected_total", "Peers' certificates and challenges refused: invalid or too many.", s.Rejected.Load())
	emit.counter("edge_tls_acme_write_failures_total", "Failed certificate writes (served from memory).", s.WriteFailures.Load())
}
