package e2e

// Converted images in the combination test. An image has its stamp in its colour profile, which copies keep.

import (
	"fmt"
	"image/jpeg"
	"net/http"
	"strings"

	"edgecdn/cache/images/imagestest"
	"edgecdn/internal/picture"
)

const comboImageSettings = `cache: {images: {formats: [webp], widths: [32], height: true, width_max: 48}}`

var jpegHeader = []string{"Content-Type", "image/jpeg"}

// stampedImage returns a JPEG file with a document's text at its start and end, for ranges, and in its profile.
func stampedImage(text string) string {
	const markerComment = 0xfe
	file := picture.JPEG(picture.Landscape(64, 48, 1))
	file = imagestest.WithProfile(file, append(imagestest.WideProfiles()["p3"], text...))
	return string(imagestest.WithSegment(file, markerComment, []byte(text))) + text
}

// addImages adds an image that visitors request in each form.
func addImages(_ dice, s *comboSite) {
	s.host.add(comboImageSettings)
	askForCopy := func(d dice, v *comboVisit) {
		v.header.Set("Accept", oneOf(d, acceptsWebP, acceptsWebP, "*/*"))
		if d.withPercentChance(50) {
			v.addQuery(oneOf(d, "w=20", "w=20&h=99"))
		}
	}
	s.serve(comboResource{path: "/photos/lamp.jpg", header: jpegHeader, isImage: true, prepareRequest: askForCopy})
}

// probeImages makes every copy of an image, and requests them all after each kind of purge, or without credentials.
func probeImages(d dice, s *comboSite) {
	s.host.add(comboImageSettings).add(`cache: {key: {headers: [X-Tenant]}}`)
	s.configurePath(d.withPercentChance(50), "/members/*", s.accessCheckSettings("users"))
	formsOf := func(p comboProbe) []comboProbe {
		return []comboProbe{p.with("Accept", acceptsWebP), p.with("Accept", acceptsWebP).withQuery("w=20"), p.withQuery("width=32")}
	}
	awaitCopies := func(scenario *comboScenario, visitor comboProbe) {
		for i, form := range formsOf(visitor) {
			var got *comboResponse
			isConverted := scenario.await("no converted copy", func() bool {
				got = scenario.send(form)
				return got.isConverted()
			})
			if want := []int{48, 32, 32}[i]; isConverted && got.imageWidth() != want {
				s.round.t.Errorf("%s: a copy is %d wide, want %d", scenario.url, got.imageWidth(), want)
			}
		}
	}
	tenantA, tenantB := memberA.with("X-Tenant", "a"), memberB.with("X-Tenant", "b")
	s.probe(comboResource{
		path: "/members/scan.jpg", header: append([]string{"Cache-Control", "public, max-age=3600"}, jpegHeader...),
		isImage: true, requiredRights: passwordRight, reads: readsHeader("X-Tenant"),
		beforeProbes: func(scenario *comboScenario) {
			for _, kind := range []string{"URL purge", "tag purge", "soft purge"} {
				for scenario.nodeIndex = range s.round.nodes { // all but the owner ask it for the copies
					awaitCopies(scenario, tenantA)
				}
				scenario.send(formsOf(tenantB)...)
				scenario.send(formsOf(guestC.with("X-Tenant", "a"))...)
				scenario.purgeBy(kind)
				everyWidth := func(*comboVisit, *comboDocument) bool { return true }
				s.round.oracle.recordPurge(s, comboPurge{kind, s.version.Load(), everyWidth})
				scenario.send(formsOf(tenantA)...)
			}
			for _, n := range s.round.nodes {
				received := metricSum(s.round.t, n.node, "edge_images_total", `result="received"`)
				s.round.coverage.get("image copy from an owner").Add(int64(received))
			}
		},
	})
}

func (r *comboResponse) isConverted() bool {
	return strings.Contains(r.Header.Get("Etag"), "-edge-img-") || r.Header.Get("Content-Type") == "image/webp"
}

// imageWidth returns the width of a WebP or JPEG body, or 0.
func (r *comboResponse) imageWidth() int {
	if strings.HasPrefix(r.body, "RIFF") && len(r.body) > 24 {
		return int(r.body[24]) + 1 // of the canvas
	}
	config, _ := jpeg.DecodeConfig(strings.NewReader(r.body))
	return config.Width
}

// checkConverted checks that a copy is of the document, and has the format and width that the visitor asked for.
func (v *comboVisit) checkConverted(got *comboResponse, doc *comboDocument) string {
	isWebP := strings.HasPrefix(got.body, "RIFF")
	width := got.imageWidth()
	asksForWidth := strings.Contains(v.query, "w=20") || strings.Contains(v.query, "width=32")
	if got.StatusCode != http.StatusOK || !strings.Contains(got.body, doc.stamp) ||
		isWebP != (v.header.Get("Accept") == acceptsWebP) || isWebP != (got.Header.Get("Content-Type") == "image/webp") ||
		(width == 32 && !asksForWidth) || (width != 32 && !isWebP) {
		return fmt.Sprintf("a wrong copy of %v: WebP %t, %d wide", doc, isWebP, width)
	}
	return ""
}
