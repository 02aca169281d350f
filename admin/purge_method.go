package admin

// The method PURGE, as caches before us have it: one URL, at once.

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"edgecdn/purge"
)

// Fields of PURGE.
const (
	// softField is "1" for a soft purge.
	softField = "Soft-Purge"
	// schemeField names the scheme where the target of PURGE is a path.
	schemeField = "Purge-Scheme"
)

// purgeMethod answers PURGE on the admin listener. What is purged is named by the
// request target in absolute form (RFC 9112 3.2.2), or by Purge-Scheme, Host and
// path: this listener serves none of the hosts, so that a path says too little.
func (s *Server) purgeMethod(w http.ResponseWriter, r *http.Request) {
	c := credentialOf(r)
	if !s.authorize(w, r, c, ScopePurge) {
		return
	}
	target := r.RequestURI
	if strings.HasPrefix(target, "/") {
		scheme := r.Header.Get(schemeField)
		if scheme != "http" && scheme != "https" {
			s.refusePurge(w, r, "purge url "+target, http.StatusBadRequest, "the URL needs a scheme: send PURGE https://www.example.com/path, or the path with "+schemeField+": https and a Host header", nil)
			return
		}
		target = scheme + "://" + r.Host + target
	}
	s.purgeURL(w, r, target)
}

// PublicPurge is a request with the method PURGE that came in on a public listener, on a
// route that allows it.
type PublicPurge struct {
	// URL as the cache knows it.
	URL string
	// Groups of Host to purge instead; none for the URL.
	Groups []string
	Host   string
	// Trusted is the client's address where it needs no token, else "".
	Trusted string
}

// PurgeOnPublicListener answers a PublicPurge. It wants the same tokens as the admin
// listener, unless the client is trusted. The request goes no further, whatever it is.
func (s *Server) PurgeOnPublicListener(w http.ResponseWriter, r *http.Request, p PublicPurge) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	c := &credential{name: "address " + p.Trusted, scopes: []Scope{ScopePurge}, use: new(use)}
	if p.Trusted == "" {
		if c = s.authenticate(w, r); c == nil {
			return
		}
	}
	r = r.WithContext(withCredential(r.Context(), c))
	switch {
	case !s.authorize(w, r, c, ScopePurge):
	case len(p.Groups) == 0:
		s.purgeURL(w, r, p.URL)
	default:
		s.purgeNamed(w, r, purge.Group, "groups", p.Groups, p.Host)
	}
}

// purgeURL purges one URL and answers with the receipt.
func (s *Server) purgeURL(w http.ResponseWriter, r *http.Request, raw string) {
	s.purgeNamed(w, r, purge.URL, "url", []string{raw}, "")
}

// purgeNamed purges what is named and answers with the receipt. host is that of groups.
func (s *Server) purgeNamed(w http.ResponseWriter, r *http.Request, kind purge.Kind, field string, names []string, host string) {
	purges := s.purges(w)
	if purges == nil {
		return
	}
	c := credentialOf(r)
	p := &purgeBody{Request: purge.Request{Kind: kind, Reason: methodPurge, Actor: c.name}, fields: []string{field}}
	soft := r.Header.Get(softField)
	p.Soft = soft == "1"
	problem := ""
	for _, name := range names {
		target, wrong := kind.Parse(name)
		if host != "" {
			target.Host = host
		}
		p.Targets, problem = append(p.Targets, target), cmp.Or(problem, wrong)
	}
	if len(names) > kind.Max() {
		problem = fmt.Sprintf("too many cache tags (%d): a purge takes at most %d", len(names), kind.Max())
	}
	if problem == "" && soft != "" && soft != "0" && !p.Soft {
		problem = softField + " must be 1 for a soft purge, and 0 or omitted for a hard purge"
	}
	if problem != "" {
		s.refusePurge(w, r, fmt.Sprintf("purge %s %s", field, strings.Join(names, " ")), http.StatusBadRequest, problem, nil)
		return
	}
	var ok bool
	if p.Key, ok = idempotencyKey(w, r); !ok || !s.allowed(w, r, c, p) {
		return
	}
	receipt, err := purges.Purge(r.Context(), p.Request)
	if err != nil {
		s.failPurge(w, r, p, err)
		return
	}
	s.stats.PurgesAccepted.Add(1)
	s.audit.note(c, r, p.what(), http.StatusOK, "purge "+receipt.ID.String())
	writeJSON(w, http.StatusOK, receipt)
}
