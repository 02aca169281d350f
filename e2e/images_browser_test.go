package e2e

import (
	"fmt"
	"image"
	"image/draw"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"edgecdn/cache/images/imagestest"
	"edgecdn/internal/picture"
	"edgecdn/internal/testlevel"
)

// differenceScript draws two images into a grid of 16 by 12, and returns their mean difference out of 255. The coarse
// grid shows colours and turns, and hides the detail that lossy coding changes.
const differenceScript = `(async () => {
	const cells = async (url) => {
		const image = new Image();
		image.src = url;
		await image.decode();
		const canvas = new OffscreenCanvas(320, 240).getContext('2d'), sums = new Array(16 * 12 * 3).fill(0);
		canvas.imageSmoothingQuality = 'high';
		canvas.fillRect(0, 0, 320, 240);
		canvas.drawImage(image, 0, 0, 320, 240);
		canvas.getImageData(0, 0, 320, 240).data.forEach((value, i) => {
			const x = (i >> 2) %% 320, y = Math.floor((i >> 2) / 320);
			if (i %% 4 < 3) sums[(Math.floor(y / 20) * 16 + Math.floor(x / 20)) * 3 + i %% 4] += value / 400;
		});
		return sums;
	};
	const a = await cells(%q), b = await cells(%q);
	return a.reduce((sum, value, i) => sum + Math.abs(value - b[i]), 0) / a.length;
})()`

func TestImageCopiesLookAlikeInChromium(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "chromium")
	m := picture.Landscape(480, 400, 1)
	translucent := image.NewNRGBA(m.Rect)
	copy(translucent.Pix, m.Pix)
	for i := 3; i < len(m.Pix); i += 4 {
		translucent.Pix[i] = uint8(min(i/4%480, 255))
	}
	originals := map[string][]byte{"plain.jpg": picture.JPEG(m), "plain.png": imagestest.PNG(translucent)}
	grey, deep := image.NewGray(m.Rect), image.NewNRGBA64(m.Rect)
	draw.Draw(grey, m.Rect, m, image.Point{}, draw.Src)
	draw.Draw(deep, m.Rect, m, image.Point{}, draw.Src)
	originals["grey.jpg"] = picture.JPEG(grey)
	originals["16bits.png"] = imagestest.PNG(deep)
	for name, profile := range imagestest.WideProfiles() {
		originals[name+".jpg"] = imagestest.WithProfile(originals["plain.jpg"], profile)
		originals[name+".png"] = imagestest.WithProfile(originals["plain.png"], profile)
	}
	originals["screenshot.png"] = imagestest.WithChunk(originals["plain.png"], "cICP", []byte{12, 13, 0, 1})
	for orientation := 2; orientation <= 8; orientation++ {
		originals[fmt.Sprintf("turn%d.jpg", orientation)] = imagestest.Turned(originals["plain.jpg"], orientation)
	}
	files := []string{"index.html", "<!doctype html>"}
	for name, file := range originals {
		files = append(files, "webp/"+name, string(file), "original/"+name, string(file), "same/"+name, string(file))
	}
	n, _ := startImageNode(t, siteDir(t, files...), `    routes:
      - {path: /original/*, cache: {images: {}}}
      - {path: /webp/*, cache: {images: {formats: [webp], widths: [320]}}}
      - {path: /same/*, cache: {images: {widths: [320]}}}
`)
	c := newClient(t, n, "h1")
	var copies []string
	for name := range originals {
		copies = append(copies, "/webp/"+name, "/webp/"+name+"?w=320", "/same/"+name+"?w=320")
	}
	for some := range slices.Chunk(copies, 12) { // a command's time is limited
		n.runScript(t, 0, "edge preload '"+c.baseURL+strings.Join(some, "' '"+c.baseURL)+"'")
	}
	awaitMetric(t, n, float64(len(copies)), "edge_images_total", "result", "converted")

	ctx := startChromium(t, 10*waitTimeout)
	noError(t, chromedp.Do(ctx, chromedp.Navigate(c.baseURL)))
	difference := func(a, b string) float64 {
		script := fmt.Sprintf(differenceScript, a, b)
		return must(chromedp.Run(ctx, chromedp.Evaluate[float64](script, chromedp.EvalAwaitPromise)))
	}
	var largest float64
	for _, target := range copies {
		name, _, _ := strings.Cut(target[strings.LastIndexByte(target, '/')+1:], "?")
		got := difference(target, "/original/"+name)
		if got > 2 {
			t.Errorf("%s differs from its original by %.1f of 255, want at most 2", target, got)
		}
		largest = max(largest, got)
	}
	t.Logf("the largest difference is %.2f of 255", largest)
	for name := range originals { // the same picture without its metadata
		plain := "plain" + name[len(name)-4:]
		if got := difference("/original/"+plain, "/original/"+name); got <= 2 && name != plain {
			t.Errorf("%s differs from %s by only %.1f, so this test would miss lost metadata", name, plain, got)
		}
	}
	if sent := metricSum(t, n, "edge_images_originals_total"); sent != 0 {
		t.Errorf("Chromium got %v originals instead of copies", sent)
	}
}
