package main

// shop.go measures a page whose origin sends images at the size in which they were uploaded.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"image/jpeg"
	"image/png"
	"slices"
	"strings"
	"time"

	"edgecdn/bench/link"
	"edgecdn/internal/picture"
)

const (
	shopText = "Milliseconds until Chromium has loaded a page of %.1f MB over the 4G link above. " +
		"It has ten JPEGs and two PNGs, which are generated, and asks for widths of 320 to 1,080 pixels. " +
		"edge has `cache.images` with WebP and widths; " +
		"**nginx and Caddy convert nothing**. nginx uses HTTP/2, and the others HTTP/3."
	shopImages       = ", cache: {images: {formats: [webp], widths: [320, 640, 1080]}}"
	viaEdgeOriginals = "edge without images"
)

var shopServers = []*server{{name: viaEdge}, {name: viaNginx}, {name: viaCaddy}, {name: viaEdgeOriginals}}

// shopPictures returns a banner, seven products, two thumbnails and two PNGs.
func shopPictures() (all []pageImage) {
	for i, shown := range []int{1080, 640, 640, 640, 640, 640, 640, 640, 320, 320, 640, 320} {
		var file bytes.Buffer // it never fails
		suffix := ".jpg"
		if i < 10 {
			_ = jpeg.Encode(&file, picture.Landscape(1400, 900, uint64(i)), &jpeg.Options{Quality: 80})
		} else {
			suffix = ".png"
			_ = png.Encode(&file, picture.Landscape(shown+shown/4, shown/4, uint64(i)))
		}
		all = append(all, pageImage{suffix: suffix, query: fmt.Sprint("?w=", shown), file: file.Bytes()})
	}
	return all
}

func measureShop(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	assets, size, err := writeSamplePage(s.dir+"/www", shopPictures())
	if err != nil {
		return nil, err
	}
	r := s.newResult(t)
	r.Text = fmt.Sprintf(shopText, float64(size)/1e6)
	r.Columns = (&benchmarkTopic{servers: shopServers}).columns()
	return r, s.addImageRows(ctx, r, site{assets: assets}, []imageRow{
		{"loaded", shopServers, false},
		{"loaded, empty cache", []*server{shopServers[0], shopServers[3]}, true},
	})
}

// imageRow is a row of a table about a page with images.
type imageRow struct {
	name    string
	servers []*server
	isEmpty bool
}

// addImageRows loads the page from the servers of each row, in alternating rounds.
func (s *suite) addImageRows(ctx context.Context, r *result, page site, rows []imageRow) error {
	chromium, err := s.newBrowser()
	if err != nil {
		return err
	}
	for _, row := range rows {
		rounds := map[string][]float64{}
		for _, srv := range s.runOrder(&benchmarkTopic{servers: row.servers}) {
			w := page
			w.server, w.isEmpty = srv, row.isEmpty
			loaded, err := s.loadShop(ctx, chromium, &w)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", row.name, srv.name, err)
			}
			fmt.Printf("%s %s, %s: %.0f\n", r.Topic, row.name, srv.name, loaded)
			rounds[srv.name] = append(rounds[srv.name], loaded)
		}
		r.Rows = append(r.Rows, visitRow(r.Columns, row.name, rounds))
	}
	return nil
}

// loadShop starts a site on a new link, and returns the milliseconds until its page is loaded.
func (s *suite) loadShop(ctx context.Context, chromium *browser, w *site) (loaded float64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	profile := mobileLink
	profile.Queue, profile.BBR = 100*time.Millisecond, true
	w.link, err = link.New(profile)
	if err != nil {
		return 0, err
	}
	defer w.link.Close()
	defer s.stopProcessesFrom(len(s.processes))
	w.protocol = 3
	switch w.name {
	case viaNginx:
		w.protocol = 2
	case viaEdge:
		w.hostConfig = cmp.Or(w.hostConfig, shopImages)
	}
	if err := s.startSite(ctx, w); err != nil {
		return 0, err
	}
	if w.name == viaEdge && !w.isEmpty && !w.isPreloaded {
		if err := w.awaitWebP(ctx); err != nil {
			return 0, err
		}
	}
	times, err := chromium.load(ctx, w)
	if err != nil {
		return 0, err
	}
	return times[1], nil
}

// awaitWebP waits until edge has converted all images of the page.
func (w *site) awaitWebP(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	v := newVisitor(ctx, &w.link.Far, nil, link.FarAddress+":443", w.protocol)
	defer v.close()
	lacksWidth := func(path string) bool { return !strings.Contains(path, "?w=") }
	missing := slices.DeleteFunc(slices.Clone(w.assets), lacksWidth)
	for len(missing) > 0 {
		resp, err := v.open("HEAD", missing[0], nil, []string{"Accept: image/webp"})
		if err != nil {
			return errors.Join(fmt.Errorf("%s is not converted", missing[0]), err)
		}
		resp.Body.Close()
		if resp.Header.Get("Content-Type") == "image/webp" {
			missing = missing[1:]
		} else {
			<-time.After(50 * time.Millisecond)
		}
	}
	return nil
}
