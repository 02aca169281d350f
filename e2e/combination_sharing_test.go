package e2e

// Check 8 of the combination test: bytes that the origin has sent only to a credential reach nobody else, unless the
// origin has permitted that. It holds for every response of every site, also if the bytes are the same for everybody.

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

const checkSharing = "check 8 (only the origin permits sharing)"

// comboCredentials are the headers in which a visitor's marker counts as a credential.
var comboCredentials = []string{"Cookie", "X-Api-Key", "X-Customer-Id", "Authorization"}

// recordRecipient records whose credential the origin saw when it sent doc, or "" if it saw none.
func (o *comboOracle) recordRecipient(doc *comboDocument, got *comboRequest) {
	recipient := ""
	for _, visitor := range o.visitors {
		hasMarker := func(name string) bool { return strings.Contains(readsHeader(name)(got), visitor.marker) }
		if slices.ContainsFunc(comboCredentials, hasMarker) {
			recipient = visitor.marker
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if !slices.Contains(doc.recipients, recipient) {
		doc.recipients = append(doc.recipients, recipient)
	}
}

var (
	positiveMaxAge  = regexp.MustCompile(`max-age=[1-9]`)
	positiveSMaxAge = regexp.MustCompile(`s-maxage=[1-9]`)
	forbidsSharing  = regexp.MustCompile(`private|no-store|no-cache`)
)

// originPermitsSharing is the table in docs/reference/http-caching.md, for a header that a shared cache may read.
func originPermitsSharing(header http.Header) bool {
	if targeted := header.Get("CDN-Cache-Control") + header.Get("Surrogate-Control"); targeted != "" {
		return positiveMaxAge.MatchString(targeted) && !forbidsSharing.MatchString(targeted)
	}
	control := strings.Join(header.Values("Cache-Control"), ",")
	if forbidsSharing.MatchString(control) {
		return false
	}
	return positiveSMaxAge.MatchString(control) ||
		(strings.Contains(control, "public") && positiveMaxAge.MatchString(control))
}

func (o *comboOracle) checkSharing(v *comboVisit, doc *comboDocument) string {
	o.mu.Lock()
	recipients := slices.Clone(doc.recipients)
	o.mu.Unlock()
	switch {
	case len(recipients) == 0: // a file
	case slices.Contains(recipients, ""), slices.Contains(recipients, v.visitor.marker):
	case originPermitsSharing(doc.header):
	default:
		return fmt.Sprintf("received %v, which the origin has sent only to %v", doc, recipients)
	}
	return ""
}

// plainTTLResponses have a TTL that does not permit sharing, in each kind of type and status.
var plainTTLResponses = []struct {
	header []string
	status int
}{
	{header: []string{"Content-Type", "image/jpeg"}},
	{header: []string{"Content-Type", "application/zip", "Last-Modified", pastHTTPDate}},
	{header: []string{"Content-Type", "text/css", "Last-Modified", pastHTTPDate}},
	{header: []string{"Content-Type", "application/javascript"}},
	{header: []string{"Content-Type", "application/vnd.apple.mpegurl"}},
	{header: []string{"Content-Type", "text/html"}},
	{header: []string{"Content-Type", "application/pdf", "Cache-Control", "public", "Last-Modified", pastHTTPDate}},
	{header: []string{"Content-Type", "image/png", "Location", "/elsewhere"}, status: http.StatusFound},
	{header: []string{"Content-Type", "image/png"}, status: http.StatusGone},
}

// addPlainTTLResponses requests each such response with a credential, and then as a guest. The credentials take turns.
func (s *comboSite) addPlainTTLResponses(d dice, folder string) {
	first := d.IntN(len(comboCredentials))
	for i, response := range plainTTLResponses {
		names := []string{"Cookie", comboCredentials[(first+i)%len(comboCredentials)]}
		for _, name := range slices.Compact(names) {
			s.serve(comboResource{
				path:   fmt.Sprintf("%s/plain/%d/%s", folder, i, strings.ToLower(name)),
				header: response.header, status: response.status,
				beforeProbes: sendInOrder(memberA.with(name, "id=$"), guestC),
			})
		}
	}
}

// probeMixedFolder checks that a public file shares no member's file in its folder, and keeps none from its member.
func probeMixedFolder(_ dice, s *comboSite) {
	image := []string{"Content-Type", "image/png", "Last-Modified", pastHTTPDate}
	visitorA, visitorB := memberA.with("Cookie", "id=$"), memberB.with("Cookie", "id=$")
	s.serve(comboResource{path: "/uploads/logo.png", header: image, beforeProbes: func(s *comboScenario) {
		s.await("not a hit for visitors with cookies", func() bool { return s.send(visitorA).isHit() })
		logo, url := s.resource, s.url
		defer func() { s.resource, s.url = logo, url }()
		for _, path := range []string{"/uploads/avatar.png", "/uploads/photo.png"} {
			s.resource = s.site.resourceAt(path)
			s.url = path
			s.send(visitorA, guestC, visitorB, sessionA)
		}
	}})
	s.serve(comboResource{path: "/uploads/avatar.png", header: image, reads: readsHeader("Cookie")},
		comboResource{path: "/uploads/photo.png", header: image, reads: readsHeader("Cookie"),
			requireExactVariant: true, shouldFail: lacksSession, failStatus: http.StatusForbidden})
}

// probeMembersPages checks that a login does not get the guests' page, although that has a TTL.
func probeMembersPages(_ dice, s *comboSite) {
	for i, mediaType := range []string{"text/html", "application/json"} {
		for _, name := range []string{"Cookie", "X-Api-Key", "X-Customer-Id"} {
			s.probe(comboResource{path: fmt.Sprintf("/page/%d/%s", i, name), header: []string{"Content-Type", mediaType},
				reads: readsHeader(name)}, guestC, memberA.with(name, "session=$"), memberB.with(name, "_ga=1; __ac=$"))
		}
	}
}
