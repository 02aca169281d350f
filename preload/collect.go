package preload

// collect.go finds the URLs of a job by reading its sitemaps and playlists.

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"edgecdn/cache"
	"edgecdn/internal/textfile"
	"edgecdn/internal/unit"
)

const (
	urlsMax         = 100_000
	allURLBytesMax  = 32 * unit.MiB
	listsMax        = 2000          // sitemaps and playlists of a job
	listBytesMax    = 50 * unit.MiB // decompressed, as sitemaps.org has it
	listTimeout     = 2 * time.Minute
	redirectsMax    = 5
	compressionsMax = 2 // a .gz file may come with Content-Encoding too
)

var (
	errTooManyURLs  = fmt.Errorf("more than %d URLs or %s of them: split the preload", urlsMax, allURLBytesMax)
	errTooManyLists = fmt.Errorf("more than %d sitemaps and playlists: split the preload", listsMax)
)

// kind says what a URL leads to.
type kind int

const (
	file kind = iota
	sitemap
	playlist
)

type entry struct {
	kind kind
	url  string
}

// collector gathers URLs, each once.
type collector struct {
	*Job
	seen  map[entry]bool
	lists []entry
	urls  []string
	bytes unit.Bytes
}

// collect returns the job's URLs. It cancels the job if there are too many.
func (j *Job) collect(ctx context.Context) []string {
	c := collector{Job: j, seen: map[entry]bool{}}
	for k, urls := range [][]string{file: j.request.URLs, sitemap: j.request.Sitemaps, playlist: j.request.Playlists} {
		for _, url := range urls {
			c.add(ctx, "", entry{kind(k), url})
		}
	}
	for i := 0; i < len(c.lists) && ctx.Err() == nil; i++ {
		if err := c.expand(ctx, c.lists[i]); err != nil && ctx.Err() == nil {
			j.fail(Failure{URL: c.lists[i].url, Reason: err.Error()})
		}
	}
	return c.urls
}

// add takes a reference that was found in the list at base.
func (c *collector) add(ctx context.Context, base string, found entry) {
	if ctx.Err() != nil {
		return
	}
	url, err := c.resolve(base, found.url)
	switch e := (entry{found.kind, url}); {
	case err != nil:
		c.fail(Failure{URL: found.url, Reason: err.Error()})
	case c.seen[e]:
	case e.kind != file && len(c.lists) == listsMax:
		c.cancel(c.p.limited(errTooManyLists))
	case e.kind != file:
		c.seen[e], c.lists = true, append(c.lists, e)
	case len(c.urls) == urlsMax || c.bytes > allURLBytesMax:
		c.cancel(c.p.limited(errTooManyURLs))
	default:
		c.seen[e], c.urls, c.bytes = true, append(c.urls, url), c.bytes+unit.Bytes(len(url))
		c.update(func() { c.receipt.URLs++ })
	}
}

// expand adds what a list names.
func (c *collector) expand(ctx context.Context, list entry) error {
	url := list.url
	for range redirectsMax + 1 {
		text, err := c.read(ctx, url)
		if to, ok := errors.AsType[redirectError](err); ok {
			if url, err = c.resolve(url, string(to)); err != nil {
				return fmt.Errorf("%w: %w", to, err)
			}
			continue
		}
		if err != nil {
			return err
		}
		found := func(e entry) { c.add(ctx, url, e) }
		if list.kind == sitemap {
			return parseSitemap(text, found)
		}
		found(entry{file, url}) // players ask for the playlist too
		return parsePlaylist(text, found)
	}
	return fmt.Errorf("more than %d redirects", redirectsMax)
}

// read gets a list from its origin, since a cached one may be outdated.
func (c *collector) read(ctx context.Context, url string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	fields := slices.DeleteFunc(slices.Clone(c.fields), func(f cache.Field) bool { return f.Name == "accept-encoding" })
	r, err := c.p.request(task{url, append(fields, cache.Field{Name: "accept-encoding", Value: "gzip"})})
	if err != nil {
		return "", err
	}
	resp, err := c.p.cfg.Cache.FetchUncached(ctx, r)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if location := resp.Header.Get("Location"); resp.StatusCode/100 == 3 && location != "" {
		return "", redirectError(location)
	}
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("status %d", resp.StatusCode)
	}
	return readText(resp.Body)
}

// readText recognises gzip by its first bytes, as servers label .gz files in many ways.
func readText(body io.Reader) (string, error) {
	in := bufio.NewReader(body)
	for range compressionsMax {
		if magic, _ := in.Peek(2); string(magic) == "\x1f\x8b" {
			plain, err := gzip.NewReader(in)
			if err != nil {
				return "", err
			}
			in = bufio.NewReader(plain)
		}
	}
	return textfile.ReadFrom(in, "the list", listBytesMax)
}
