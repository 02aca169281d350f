package admin

// certificates_api.go serves the REST API for certificates. No response contains a private key.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"edgecdn/server/certs"
)

// Certificates is implemented by *certs.Manager.
type Certificates interface {
	List(ctx context.Context) certs.List
	Renew(ctx context.Context, name string, revocation certs.Revocation) (certs.Status, error)
	ReplaceAccount(ctx context.Context) error
}

func (s *Server) certificateEndpoints() []endpoint {
	write := []Scope{ScopeConfig}
	return []endpoint{
		{method: "GET", path: "/v1/certificates", scopes: []Scope{ScopeRead}, handle: s.withCertificates(listCertificates)},
		{method: "POST", path: "/v1/certificates/{name}/renew", scopes: write, handle: s.withCertificates(s.renewCertificate)},
		{method: "POST", path: "/v1/acme/replace-account", scopes: write, handle: s.withCertificates(s.replaceAccount)},
	}
}

func (s *Server) withCertificates(handle func(http.ResponseWriter, *http.Request, Certificates)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if all := s.sources.Certificates(); all != nil {
			handle(w, r, all)
			return
		}
		writeProblem(w, http.StatusServiceUnavailable, "the node is starting, or serves only DNS")
	}
}

func listCertificates(w http.ResponseWriter, r *http.Request, all Certificates) {
	query := r.URL.Query()
	limit, err := strconv.Atoi(query.Get("limit"))
	if query.Has("limit") && (err != nil || limit < 1) {
		writeProblem(w, http.StatusBadRequest, fmt.Sprintf("limit %.40q is not a positive number", query.Get("limit")))
		return
	}
	list := all.List(r.Context())
	if name := strings.TrimSuffix(query.Get("name"), "."); name != "" {
		list.Certificates = slices.DeleteFunc(list.Certificates, func(e certs.Entry) bool { return !strings.EqualFold(e.Name, name) })
		list.Total = len(list.Certificates)
	}
	if limit > 0 {
		list.Certificates = list.Certificates[:min(limit, len(list.Certificates))]
	}
	writeJSON(w, http.StatusOK, list)
}

func (s *Server) renewCertificate(w http.ResponseWriter, r *http.Request, all Certificates) {
	name, query := r.PathValue("name"), r.URL.Query()
	revocation, ok := parseRevocation(query)
	if !ok || r.ContentLength != 0 {
		writeProblem(w, http.StatusBadRequest, "the request must have no body; to revoke the old certificate, add ?revoke=true")
		return
	}
	action := fmt.Sprintf("renew certificate %.253s", name)
	if revocation != certs.KeepOld {
		action += " and revoke the old one"
	}
	renewed, err := all.Renew(r.Context(), name, revocation)
	s.finishCertificateChange(w, r, action, renewed, err)
}

func parseRevocation(query url.Values) (_ certs.Revocation, ok bool) {
	revoke, revokeErr := strconv.ParseBool(query.Get("revoke"))
	force, forceErr := strconv.ParseBool(query.Get("force"))
	switch {
	case query.Has("revoke") && revokeErr != nil, query.Has("force") && forceErr != nil:
		return certs.KeepOld, false
	case !revoke:
		return certs.KeepOld, true
	case force:
		return certs.RevokeEvenIfRefused, true
	}
	return certs.RevokeReplaced, true
}

func (s *Server) replaceAccount(w http.ResponseWriter, r *http.Request, all Certificates) {
	s.finishCertificateChange(w, r, "replace ACME account", struct{}{}, all.ReplaceAccount(r.Context()))
}

func (s *Server) finishCertificateChange(w http.ResponseWriter, r *http.Request, action string, result any, err error) {
	if err == nil {
		s.audit.record(credentialOf(r), r, action, http.StatusOK, "done")
		writeJSON(w, http.StatusOK, result)
		return
	}
	status := http.StatusConflict
	if errors.Is(err, certs.ErrUnknownName) {
		status = http.StatusNotFound
	}
	s.audit.record(credentialOf(r), r, action, status, err.Error())
	writeProblem(w, status, err.Error())
}
