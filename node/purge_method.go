package node

// PURGE on public listeners: answered by the operators' side, and by nobody else.

import (
	"net/http"

	"edgecdn/admin"
	"edgecdn/cache/policy"
	"edgecdn/message"
)

// methodPurge is let in where a route says so.
const methodPurge = "PURGE"

// bare says for what the handler needs no header but the cache's.
func bare(r *message.Request) bool { return r.Method != methodPurge }

// keepPurges lets all but PURGE through to next: no origin ever sees one.
func (n *node) keepPurges(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != methodPurge {
			next.ServeHTTP(w, r)
			return
		}
		req := message.FromContext(r.Context())
		if req.EarlyData {
			// Whoever recorded it could send it again (RFC 8470 5.2).
			http.Error(w, "425 Too Early: resend the request after the TLS handshake", http.StatusTooEarly)
			return
		}
		p := admin.PublicPurge{URL: req.Scheme + "://" + req.Host + req.Target, Groups: policy.PurgedGroups(req), Host: req.Host}
		client := req.Client.Addr()
		switch trusted := req.Route.PurgeFrom.Contains(client); {
		case trusted && !req.Proxied:
			p.Trusted = client.String()
		case req.Route.Purge: // with a token
		case trusted:
			http.Error(w, "403 Forbidden: the request came through a proxy that server.forwarded does not trust", http.StatusForbidden)
			return
		default:
			http.Error(w, "403 Forbidden: this address may not purge", http.StatusForbidden)
			return
		}
		n.admin.PurgeOnPublicListener(w, r, p)
	})
}
