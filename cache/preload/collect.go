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

	"edgecdn/internal/textfile"
	"edgecdn/internal/unit"
	"edgecdn/request/message"
)

const (
	urlsMax        = 100_000
	allURLBytesMax = 32 * unit.MiB
	listsMax       = 2000          // sitemaps and playlists per job
	listBytesMax   = 50 * unit.MiB // decompressed; the limit from sitemaps.org
	listTimeout    = 2 * time.Minute
	redirectsMax   = 5
	gzipLayersMax  = 2 // a .gz file may come with Content-Encoding too
)

var (
	errTooManyURLs  = fmt.Errorf("more than %d URLs, or %s of URL text: split the preload", urlsMax, allURLBytesMax)
	errEmptyList    = errors.New("it lists no URLs")
	errTooManyLists = fmt.Errorf("more than %d sitemaps and playlists: split the preload", listsMax)
)

// kind is the type of resource behind a URL.
type kind int

const (
	kindFile kind = iota
	kindSitemap
	kindPlaylist
)

type entry struct {
	kind kind
	url  string
}

// source is the sitemap or playlist in which an entry was found. It is zero for the request itself.
type source struct {
	url       string
	variables map[string]string // playlists only
}

// pendingList is a sitemap or playlist to read.
type pendingList struct {
	entry
	foundIn source
}

// collector gathers a job's URLs without duplicates.
type collector struct {
	*Job
	seen         map[entry]bool
	pendingLists []pendingList
	urls         []string
	urlBytes     unit.Bytes
}

// collectURLs returns the job's URLs. It cancels the job if there are too many.
func (j *Job) collectURLs(ctx context.Context) []string {
	c := collector{Job: j, seen: map[entry]bool{}}
	for k, urls := range [][]string{kindFile: j.request.URLs, kindSitemap: j.request.Sitemaps, kindPlaylist: j.request.Playlists} {
		for _, url := range urls {
			c.add(ctx, source{}, entry{kind(k), url})
		}
	}
	for i := 0; i < len(c.pendingLists) && ctx.Err() == nil; i++ {
		if err := c.expandList(ctx, c.pendingLists[i]); err != nil && ctx.Err() == nil {
			j.recordFailure(Failure{URL: c.pendingLists[i].url, Reason: err.Error()})
		}
	}
	if len(c.urls) == 0 && ctx.Err() == nil && j.Receipt().Failed == 0 { // an index of empty sitemaps
		j.recordFailure(Failure{URL: c.pendingLists[0].url, Reason: errEmptyList.Error()})
	}
	return c.urls
}

// add resolves a URL that was found in from, and queues it unless it is a duplicate.
func (c *collector) add(ctx context.Context, from source, found entry) {
	if ctx.Err() != nil {
		return
	}
	url, err := c.resolve(from.url, found.url)
	switch e := (entry{found.kind, url}); {
	case err != nil:
		c.recordFailure(Failure{URL: c.preloader.cfg.WithoutToken(found.url), Reason: err.Error()})
	case c.seen[e]:
	case e.kind != kindFile && len(c.pendingLists) == listsMax:
		c.cancel(c.preloader.countLimitError(errTooManyLists))
	case e.kind != kindFile:
		c.seen[e], c.pendingLists = true, append(c.pendingLists, pendingList{e, from})
	case len(c.urls) == urlsMax || c.urlBytes > allURLBytesMax:
		c.cancel(c.preloader.countLimitError(errTooManyURLs))
	default:
		c.seen[e], c.urls, c.urlBytes = true, append(c.urls, url), c.urlBytes+unit.Bytes(len(url))
		c.update(func() { c.receipt.URLs++ })
	}
}

// expandList fetches a list, following redirects, and adds its entries.
func (c *collector) expandList(ctx context.Context, l pendingList) error {
	url := l.url
	for range redirectsMax + 1 {
		text, err := c.fetchList(ctx, url)
		if to, ok := errors.AsType[redirectError](err); ok {
			if url, err = c.resolve(url, string(to)); err != nil {
				return fmt.Errorf("%w: %w", to, err)
			}
			continue
		}
		if err != nil {
			return err
		}
		return c.parse(ctx, l, url, text)
	}
	return fmt.Errorf("more than %d redirects", redirectsMax)
}

// parse adds the entries of a list whose text came from url.
func (c *collector) parse(ctx context.Context, l pendingList, url, text string) error {
	parse, from, empty := parseSitemap, source{url: url}, true
	if l.kind == kindPlaylist {
		c.add(ctx, from, entry{kindFile, url}) // players request the playlist too
		p := newPlaylistParser(url, l.foundIn.variables)
		parse, from.variables = p.parse, p.variables
	}
	err := parse(text, func(e entry) {
		c.add(ctx, from, e)
		empty = false
	})
	if err == nil && empty && l.foundIn.url == "" { // an empty sitemap inside an index is fine
		return errEmptyList
	}
	return err
}

// fetchList fetches a list from its origin, since a cached copy may be outdated.
func (c *collector) fetchList(ctx context.Context, url string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	fields := slices.DeleteFunc(slices.Clone(c.headerFields), func(f message.Field) bool { return f.Name == "accept-encoding" })
	r, err := c.preloader.newRequest(task{url, append(fields, message.Field{Name: "accept-encoding", Value: "gzip"})})
	if err != nil {
		return "", err
	}
	resp, err := c.preloader.cfg.Cache.FetchUncached(ctx, r)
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

// readText reads a body and decompresses it if needed. It detects gzip by its magic bytes, because
// servers label .gz files inconsistently.
func readText(body io.Reader) (string, error) {
	in := bufio.NewReader(body)
	for range gzipLayersMax {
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
