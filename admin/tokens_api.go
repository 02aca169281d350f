package admin

// tokens_api.go serves the REST API that lists and revokes tokens.

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"time"
)

// TokenStatus describes a token. It includes neither the token nor its hash.
type TokenStatus struct {
	Name string `json:"name"` // The profile's name.
	// A scope.
	Scopes []string `json:"scopes" jsonschema:"enum=purge,enum=purge:all,enum=read,enum=requests,enum=history,enum=config,enum=drain,enum=dns,enum=publish,enum=publish:previews,enum=preload,enum=measures"`
	// The token is limited to these hosts. Empty means all hosts.
	Hosts []string `json:"hosts"`
	// Where the token is defined: in the configuration, or in the generated file of the data directory.
	Source string `json:"source" jsonschema:"enum=config,enum=file"`
	// Whether the token is accepted.
	State   string     `json:"state" jsonschema:"enum=active,enum=expired,enum=revoked"`
	Expires *time.Time `json:"expires,omitempty"` // When the token expires.
	Revoked *time.Time `json:"revoked,omitempty"` // When the token was revoked.
	// Last use since the node started.
	LastUsed *time.Time `json:"last_used,omitempty"`
}

// TokenList is the response to GET /v1/tokens.
type TokenList struct {
	Tokens []TokenStatus `json:"tokens"`
}

func (s *Server) tokenStatus(c *credential) TokenStatus {
	st := TokenStatus{Name: c.name, Scopes: []string{}, Hosts: append([]string{}, c.hosts...), Source: "config", State: "active"}
	for _, scope := range c.scopes {
		st.Scopes = append(st.Scopes, string(scope))
	}
	if c.fromTokenFile {
		st.Source = "file"
	}
	if !c.expires.IsZero() {
		st.Expires = &c.expires
	}
	if c.expired(time.Now()) {
		st.State = "expired"
	}
	if at, ok := s.revocations.revokedAt(c.hash); ok {
		st.State, st.Revoked = "revoked", &at
	}
	if at := c.usage.lastUsed(); !at.IsZero() {
		st.LastUsed = &at
	}
	return st
}

func (s *Server) listTokens(w http.ResponseWriter, _ *http.Request) {
	list := TokenList{Tokens: []TokenStatus{}}
	for _, c := range s.activeConfig.Load().credentials {
		list.Tokens = append(list.Tokens, s.tokenStatus(c))
	}
	writeJSON(w, http.StatusOK, list)
}

// revokeToken revokes a token immediately and permanently. It saves the hash in the data directory and
// notifies the other nodes.
func (s *Server) revokeToken(w http.ResponseWriter, r *http.Request) {
	by, name := credentialOf(r), r.PathValue("name")
	for _, c := range s.activeConfig.Load().credentials {
		if c.name != name {
			continue
		}
		if err := s.revocations.add(c.hash, c.name, by.name, time.Now()); err != nil {
			s.log.Error("admin: cannot save a token revocation", "token", name, "err", err)
			s.audit.record(by, r, "revoke the token "+name, http.StatusInternalServerError, err.Error())
			writeProblem(w, http.StatusInternalServerError, err.Error())
			return
		}
		if err := s.sources.AnnounceRevocation(hex.EncodeToString(c.hash[:]), c.name); err != nil {
			s.log.Error("admin: cannot send a token revocation to other nodes", "token", name, "err", err)
			s.audit.record(by, r, "revoke the token "+name, http.StatusInternalServerError, err.Error())
			writeProblem(w, http.StatusInternalServerError, "the token is revoked on this node, but other nodes may still accept it: "+err.Error())
			return
		}
		s.audit.record(by, r, "revoke the token "+name, http.StatusOK, "revoked, sha256 "+hex.EncodeToString(c.hash[:8]))
		writeJSON(w, http.StatusOK, s.tokenStatus(c))
		return
	}
	detail := fmt.Sprintf("no token is named %.80q: `edge token list` lists all tokens", name)
	s.audit.record(by, r, fmt.Sprintf("revoke the token %.80q", name), http.StatusNotFound, "no such token")
	writeProblem(w, http.StatusNotFound, detail)
}
