package main

// gallery.go measures the first visit to a page that shows a phone's photos as thumbnails.

import (
	"bytes"
	"context"
	"fmt"
	"image/jpeg"
	"os/exec"
	"path/filepath"

	"edgecdn/internal/picture"
)

const (
	galleryText = "Milliseconds until Chromium has loaded a page of %.0f MB over the 4G link above. " +
		"It shows %d generated photos of 12 megapixels with `?w=640`. " +
		"edge has `cache.images` with WebP and widths; **nginx converts nothing**. " +
		"In the second row `edge preload` has run, and nginx's cache is filled. nginx uses HTTP/2, and edge HTTP/3."
	galleryPhotos = 24
	// galleryImages lists only the width that the page shows, because a preload makes every listed width.
	galleryImages = ", cache: {images: {formats: [webp], widths: [640]}}"
	// galleryStore lets edge keep files over 1 MiB.
	galleryStore = `store: {disk: [{path: "{dir}/cache", bytes: 1GiB}]}` + "\n"
)

var galleryServers = []*server{{name: viaEdge}, {name: viaNginx}}

// galleryPictures repeats a few photos under different names, because drawing one takes seconds.
func galleryPictures() (all []pageImage) {
	var files [3]bytes.Buffer // they never fail
	for i := range files {
		_ = jpeg.Encode(&files[i], picture.Landscape(4000, 3000, uint64(i)), &jpeg.Options{Quality: 94})
	}
	for i := range galleryPhotos {
		all = append(all, pageImage{suffix: ".jpg", query: "?w=640", file: files[i%len(files)].Bytes()})
	}
	return all
}

func measureGallery(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	assets, size, err := writeSamplePage(s.dir+"/www", galleryPictures())
	if err != nil {
		return nil, err
	}
	r := s.newResult(t)
	r.Text = fmt.Sprintf(galleryText, float64(size)/1e6, galleryPhotos)
	r.Columns = (&benchmarkTopic{servers: galleryServers}).columns()
	page := site{assets: assets, hostConfig: galleryImages, nodeConfig: galleryStore, isPreloaded: true}
	return r, s.addImageRows(ctx, r, page, []imageRow{
		{"first visit, empty cache", galleryServers, true},
		{"first visit, after a preload", galleryServers, false},
	})
}

// preload runs edge preload for the page's images against the edge that was started last.
func (s *suite) preload(ctx context.Context, w *site) error {
	serve := s.processes[len(s.processes)-1].cmd.Args
	args := []string{"preload", "--data", filepath.Join(filepath.Dir(serve[len(serve)-1]), "data")}
	for _, path := range w.assets {
		args = append(args, "https://"+siteName+path)
	}
	args = append(args, "https://"+siteName+samplePagePath)
	return w.link.Far.Do(func() error {
		out, err := exec.CommandContext(ctx, s.edgePath, args...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("edge preload: %w: %s", err, out)
		}
		if bytes.Contains(out, []byte("image copies are missing")) { // which does not change the exit code
			return fmt.Errorf("edge preload: %s", out)
		}
		return nil
	})
}
