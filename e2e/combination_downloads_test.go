package e2e

// The round of the combination test for downloads, and the probe for purges of a file's copies.

import (
	"io"
	"net/http"
	"strconv"
	"testing"
)

// runDownloads checks that a download ends with the version that it began with. The node has room for all files, so
// the oracle accepts no aborted response.
func runDownloads(t *testing.T, program string) {
	const seed = 1 // one node
	t.Run("downloads", func(t *testing.T) {
		r := newComboRound(t, seed, new(counterMap))
		r.addNodes(program)
		r.nodeSettings[0].add(`store: {memory: {bytes: 128MiB}}`)
		r.fixedConfigSites = []*comboSite{newDownloadSite(r)}
		defer r.report()
		r.startNodes()
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		for _, s := range r.probeScenarios() {
			s.runProbes()
		}
		r.checkNodes()
	})
}

func newDownloadSite(r *comboRound) *comboSite {
	s := newApplicationSite(r, "downloads")
	s.configurePath(false, "/sliced/*", `cache: {max_bytes: 1MiB}`) // a first range then slices a larger file
	s.configurePath(false, "/passed/*", `cache: {bypass: true}`)
	header := []string{"Content-Type", "application/zip"}
	// The file is larger than the buffers between the node and a client that pauses.
	s.serve(comboResource{path: "/sliced/app.zip", size: 12 << 20, header: header, beforeProbes: purgeDuringDownloads})
	for _, path := range []string{"/cut.zip", "/passed/cut.zip"} {
		s.serve(comboResource{path: path, size: 1_200_000, header: header, respond: cutUnlessResumed,
			beforeProbes: sendInOrder(sessionA, guestC, sessionB)})
	}
	return s
}

// purgeDuringDownloads replaces and purges a stored file while a client has read only the header.
func purgeDuringDownloads(s *comboScenario) {
	t, n := s.site.round.t, s.site.round.nodes[0].node
	download := guestC.withProtocol("h1")
	for _, kind := range []string{"URL purge", "full purge"} {
		s.send(download.with("Range", "bytes=0-299"), download)
		s.send(download.withEdit(func(v *comboVisit) {
			v.afterHeader = func() {
				swept := metricSum(t, n, "edge_cache_swept_total")
				s.purgeBy(kind)
				eventually(t, "the sweep has run", func() bool { return metricSum(t, n, "edge_cache_swept_total") > swept })
				s.send(memberA.with("Range", "bytes=0-299"))
			}
		}))
	}
}

// cutUnlessResumed gives up in the middle of a body, as an origin does with a slow client.
func cutUnlessResumed(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
	if r.Header.Get("If-Range") != "" {
		sendDocument(w, r, doc)
		return
	}
	w.Header().Set("Accept-Ranges", "bytes")
	w.Header().Set("Content-Length", strconv.Itoa(len(doc.body)))
	io.WriteString(w, doc.body[:len(doc.body)/2])
	panic(http.ErrAbortHandler)
}

// probeCopiesOfAFile purges the start page, which a try list, a rewrite and a fallback have copied to other URLs.
func probeCopiesOfAFile(d dice, s *comboSite) {
	plain := s.addOrigin("plain", s.startServer(d, s.serveResource))
	spare := s.addOrigin("spare", s.startServer(d, s.serveResource))
	s.origin.add(`try: ["{path}", %s]`, startPage.path)
	s.host.add(`rules: [{when: {path: [/rewritten/*]}, origin: %s, rewrite: {to: %s}}]`, plain, startPage.path)
	s.host.add(`rules: [{when: {path: [/replaced/*]}, origin: %s, fallback: {origin: %s, statuses: [404], rewrite: {to: %s}}}]`,
		plain, spare, startPage.path)
	var copies []comboProbe
	for _, path := range []string{"/tried/7", "/rewritten/7", "/replaced/7"} {
		copies = append(copies, guestC.withPath(path).mayFail())
	}
	s.serve(comboResource{path: "/page", beforeProbes: func(s *comboScenario) {
		for range 2 {
			s.send(copies...)
			s.nodeIndex = s.dice.IntN(len(s.site.round.nodes))
			s.send(copies...)
			s.purgeBy("purge of the start page")
		}
	}})
}
