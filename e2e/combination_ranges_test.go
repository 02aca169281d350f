package e2e

// Probes for origins with faults in ranges, and for applications that check their requests.

import (
	"compress/gzip"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
)

// probeRangeFaults requests ranges that the origin compresses after cutting them, or refuses with a TTL.
func probeRangeFaults(_ dice, s *comboSite) {
	a, b := memberA.with("Accept-Encoding", "gzip"), memberB.with("Accept-Encoding", "gzip")
	for i, size := range []int{3000, 1_100_000} {
		s.serve(comboResource{path: fmt.Sprint("/compressed/", i), size: size, respond: sendCompressed,
			beforeProbes: sendInOrder(a.with("Range", "bytes=0-299"), b, a, guestC,
				a.with("Range", "bytes=0-299"), b.with("Range", "bytes=100-"))})
	}
	s.probe(comboResource{path: "/compressed/private", size: 3000, header: []string{"Cache-Control", "private"},
		respond: sendCompressed}, a.with("Range", "bytes=100-"), b.with("Range", "bytes=0-299"), guestC)
	s.probe(comboResource{path: "/short", respond: sendStrictRange},
		memberA.with("Range", "bytes=9000000-").mayFail(), guestC)
	s.probe(comboResource{path: "/strict", respond: sendStrictRange}, memberA.with("Range", "bytes=0-299"), guestC)
}

// sendCompressed compresses the response after its range is cut, as middleware does.
func sendCompressed(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
	w.Header().Set("Vary", "Accept-Encoding")
	if !strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		sendDocument(w, r, doc)
		return
	}
	plain := httptest.NewRecorder()
	maps.Copy(plain.Header(), w.Header())
	sendDocument(plain, r, doc)
	maps.Copy(w.Header(), plain.Header())
	w.Header().Del("Content-Length")
	w.Header().Set("Content-Encoding", "gzip")
	w.WriteHeader(plain.Code)
	packer := gzip.NewWriter(w)
	plain.Body.WriteTo(packer)
	packer.Close()
}

// sendStrictRange refuses a range that starts or ends beyond the body. The 416 has the document's TTL.
func sendStrictRange(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
	var first, last int
	fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last)
	if max(first, last) < len(doc.body) {
		sendDocument(w, r, doc)
		return
	}
	w.Header().Set("Content-Range", fmt.Sprint("bytes */", len(doc.body)))
	w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
}

// probeCheckedRequests sends credential headers, signed links in two spellings, and a method override.
func probeCheckedRequests(_ dice, s *comboSite) {
	lacksKey := func(r *comboRequest) bool { return r.header.Get("X-Api-Key") == "" }
	for i, vary := range []string{"", "Cookie", "X-Api-Key"} {
		s.probe(comboResource{
			path: fmt.Sprint("/invoice/", i), header: append([]string{"Vary", vary}, bothValidatorHeaders...),
			reads: readsHeader("X-Api-Key"), shouldFail: lacksKey, failStatus: http.StatusUnauthorized,
		}, memberA.with("X-Api-Key", "$"), guestC, memberB.with("X-Api-Key", "$"))
	}
	s.probe(comboResource{path: "/logout", reads: func(r *comboRequest) string { return r.query }},
		probesForQueries("to=a%2fb&Signature=0", "to=a%2Fb&Signature=0")...)
	const override = "X-Http-Method-Override"
	s.serve(comboResource{
		path: "/post", header: []string{"Content-Location", "/post"}, reads: readsHeader(override), requireExactVariant: true,
		beforeProbes: sendInOrder(memberA.withMethod("POST", "a").with(override, "PUT"), guestC),
	})
}
