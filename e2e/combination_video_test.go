package e2e

// Live video in the combination test.

import (
	"fmt"
	"net/http"
)

// addLiveVideo adds segments that are requested in ranges while they grow, and a playlist that is compressed once
// for those who wait. They expire soon, so that there are many fills.
func addLiveVideo(_ dice, s *comboSite) {
	short := []string{"Cache-Control", "max-age=1", "Etag", ""}
	addRange := func(d dice, v *comboVisit) {
		if d.withPercentChance(80) {
			v.header.Set("Range", oneOf(d, "bytes=0-299", "bytes=100-"))
		}
	}
	segment := comboResource{path: "/live/7.m4s", size: 20_000, header: short, prepareRequest: addRange, respond: sendGrowing}
	s.serve(segment)
	segment.path, segment.reads = "/live/watermarked.m4s", readsHeader("Visitor")
	segment.header = append([]string{"Vary", "Visitor"}, short...)
	s.serve(segment)
	s.serve(comboResource{path: "/live/index.m3u8", size: 3000, header: short,
		prepareRequest: func(d dice, v *comboVisit) { v.header.Set("Accept-Encoding", oneOf(d, "gzip", "br", "zstd")) }})
}

// sendGrowing responds like a packager that does not know the body's length yet.
func sendGrowing(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
	first, last := 0, len(doc.body)
	if n, _ := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last); n == 0 || first < 0 {
		sendSlowly(w, r, doc)
		return
	}
	last = min(last, len(doc.body)-1)
	w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/*", first, last))
	w.WriteHeader(http.StatusPartialContent)
	sendPart(w, doc.body[first:last+1])
}
