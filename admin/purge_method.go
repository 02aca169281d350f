package admin

// purge_method.go turns requests with the methods PURGE, BAN and PURGEKEYS into purges.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"edgecdn/internal/authority"
	"edgecdn/purge"
	"edgecdn/purge/forms"
)

// Request headers of the PURGE method.
const (
	// softPurgeHeader is "1" for a soft purge.
	softPurgeHeader = "Soft-Purge"
	// purgeSchemeHeader gives the URL's scheme if the request target is only a path.
	purgeSchemeHeader = "Purge-Scheme"
)

// purgeMethod handles PURGE on the admin listener. The URL to purge is either the request target in
// absolute form (RFC 9112 3.2.2), or built from Purge-Scheme, Host and the path. This listener serves
// none of the cached hosts, so it cannot infer the scheme.
func (s *Server) purgeMethod(w http.ResponseWriter, r *http.Request) {
	c := credentialOf(r)
	if !s.authorize(w, r, c, ScopePurge) {
		return
	}
	target := r.RequestURI
	if strings.HasPrefix(target, "/") {
		scheme := r.Header.Get(purgeSchemeHeader)
		if scheme != "http" && scheme != "https" {
			s.refusePurge(w, r, "purge url "+s.sources.WithoutToken(r.Host+target), http.StatusBadRequest, "the URL needs a scheme: send PURGE https://www.example.com/path, or the path with "+purgeSchemeHeader+": https and a Host header", nil)
			return
		}
		target = scheme + "://" + r.Host + target
	}
	var p MethodPurge
	p.Scheme, target, _ = strings.Cut(s.sources.WithoutToken(target), "://")
	end := strings.IndexAny(target+"/", "/?")
	p.Host = target[:end]
	p.Selection, p.Problem = forms.Parse(r.Method, "/"+strings.TrimPrefix(target[end:], "/"), r.Header, nil)
	s.purgeSelection(w, r, &p)
}

// MethodPurge is a request with a purge method, on a route that allows it.
type MethodPurge struct {
	forms.Selection
	Scheme string
	// Host is the request's host, which the token must cover. It is "" if the request was only
	// addressed to the node itself.
	Host string
	// OtherHosts are purged too, except for those that the token does not cover.
	OtherHosts []string
	// Problem is the reason to refuse the request, if any. It is revealed only to authorized clients.
	Problem error
	// MayOmitHost is set if the client may be allowed to purge a further host, whose settings the node lacks.
	MayOmitHost bool
	// TrustedClientAddr is the client's address if it may purge without a token, and otherwise "".
	TrustedClientAddr string
}

// PurgeOnPublicListener handles a MethodPurge. It requires the same tokens as the admin listener,
// unless the client is trusted. It always responds; the request is never forwarded.
func (s *Server) PurgeOnPublicListener(w http.ResponseWriter, r *http.Request, p MethodPurge) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	c := &credential{name: "address " + p.TrustedClientAddr, scopes: []Scope{ScopePurge}, usage: new(tokenUsage)}
	if p.TrustedClientAddr == "" {
		if c = s.authenticate(w, r); c == nil {
			return
		}
	}
	if r = r.WithContext(withCredential(r.Context(), c)); s.authorize(w, r, c, ScopePurge) {
		s.purgeSelection(w, r, &p)
	}
}

// purgeSelection validates and authorizes all of p's purges, then performs them and responds with the
// first receipt.
func (s *Server) purgeSelection(w http.ResponseWriter, r *http.Request, p *MethodPurge) {
	purges := s.purgesOrError(w)
	if purges == nil {
		return
	}
	c := credentialOf(r)
	all, err := p.purgeBodies(c, r)
	if err != nil {
		s.refusePurge(w, r, fmt.Sprintf("%s %.400s", r.Method, s.sources.WithoutToken(authority.Masked(p.Host)+r.URL.Path)), http.StatusBadRequest, err.Error(), nil)
		return
	}
	key, ok := idempotencyKey(w, r)
	isRefused := func(body *purgeBody) bool { return !s.authorizePurge(w, r, c, body) || !s.knowsKeys(w, r, body) }
	if !ok || slices.ContainsFunc(all, isRefused) {
		return
	}
	var first purge.Receipt
	for i, body := range all {
		if body.Key = key; key != "" && i > 0 {
			body.Key += " " + strconv.Itoa(i) // cannot collide: client keys have no spaces
		}
		// WordPress plugins disconnect without reading the response.
		receipt, err := purges.Purge(context.WithoutCancel(r.Context()), body.Request)
		if err != nil {
			s.failPurge(w, r, body, err)
			return
		}
		s.recordPurge(r, body, receipt.ID, http.StatusOK)
		if i == 0 {
			first = receipt
		}
	}
	if p.MayOmitHost {
		const detail = "this node lacks a file of a host that may accept purges from this address, so it has purged " +
			"only the other hosts: send the purge to another node, or with the site's name as Host"
		s.refusePurge(w, r, r.Method+" to the node's address", http.StatusServiceUnavailable, detail, nil)
		return
	}
	writeJSON(w, http.StatusOK, first)
}

// methodPurgesMax limits the purges of one request. Each host needs one per 256 cache tags.
const methodPurgesMax = 256

// purgeBodies returns the purges that together cover p.
func (p *MethodPurge) purgeBodies(c *credential, r *http.Request) (all []*purgeBody, err error) {
	soft := r.Header.Get(softPurgeHeader)
	if p.Problem != nil {
		return nil, p.Problem
	} else if soft != "" && soft != "0" && soft != "1" {
		return nil, errors.New(softPurgeHeader + " must be 1 for a soft purge, and 0 or omitted for a hard purge")
	}
	hosts := slices.DeleteFunc(slices.Clone(p.OtherHosts), func(host string) bool { return !c.mayPurge(host) })
	if p.Host != "" || len(hosts) == 0 {
		hosts = slices.Insert(hosts, 0, p.Host)
	}
	for _, host := range p.Hosts {
		if !slices.Contains(hosts, host) {
			return nil, fmt.Errorf("the request names the host %.80q, which it does not reach: send it as Host", host)
		}
	}
	for _, host := range hosts {
		kind, field, targets, problem := p.targets(host)
		if problem != "" {
			return nil, errors.New(problem)
		}
		for i, target := range targets {
			if len(all) == 0 || len(all[len(all)-1].Targets) == kind.Max() || kind == purge.Group && i == 0 {
				request := purge.Request{Kind: kind, Reason: r.Method, Actor: c.name, Soft: p.Soft || soft == "1"}
				all = append(all, &purgeBody{Request: request, targetFields: []string{field}})
			}
			last := all[len(all)-1]
			last.Targets = append(last.Targets, target)
		}
		if len(all) > methodPurgesMax {
			return nil, fmt.Errorf("%d cache tags on %d hosts are too many for one request", len(p.Tags), len(hosts))
		}
	}
	return all, nil
}

// targets returns the targets that p selects on one host, their kind and its API field name.
func (p *MethodPurge) targets(host string) (kind purge.Kind, field string, targets []purge.Target, problem string) {
	kind, field, names := purge.URL, "url", []string{p.Scheme + "://" + host + p.Path}
	if p.Kind != forms.URL {
		// The scheme decides whether the port is the default one.
		root, problem := purge.URL.Parse(p.Scheme + "://" + host)
		if problem != "" {
			return "", "", nil, problem
		}
		host = root.Host
	}
	switch {
	case p.Kind == forms.Tags:
		kind, field, names = purge.Group, "groups", p.Tags
	case p.Kind == forms.Folder && p.Path != "":
		kind, field, names = purge.Prefix, "prefixes", []string{host + p.Path}
	case p.Kind != forms.URL:
		kind, field, names = purge.Host, "hosts", []string{host}
	}
	for _, name := range names {
		target, problem := kind.Parse(name)
		if problem != "" {
			return "", "", nil, problem
		}
		if kind == purge.Group {
			target.Host = host
		}
		targets = append(targets, target)
	}
	return kind, field, targets, ""
}
