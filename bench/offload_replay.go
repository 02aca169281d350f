package main

// offload_replay.go has the origin of the offload topic, which does the counting, and its clients.

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

const (
	offloadClients = 4
	filePathPrefix = "/file/"
)

// A tally counts responses and the bytes of their bodies.
type tally struct{ responses, bytes int64 }

func (y *tally) add(bytes int64) {
	y.responses++
	y.bytes += bytes
}

// A countingOrigin serves the files of a trace, and a short response for any other path.
type countingOrigin struct {
	items []item
	noise []byte // incompressible; bodies repeat it

	mu   sync.Mutex
	sent tally
}

func newCountingOrigin(items []item) *countingOrigin {
	o := &countingOrigin{items: items, noise: make([]byte, 1<<20)}
	rand.NewChaCha8([32]byte{}).Read(o.noise)
	return o
}

// takeSent returns the files and ranges that the origin has sent since the previous call.
func (o *countingOrigin) takeSent() tally {
	o.mu.Lock()
	defer o.mu.Unlock()
	sent := o.sent
	o.sent = tally{}
	return sent
}

func (o *countingOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Cache-Control", "max-age=86400")
	file, err := strconv.ParseUint(strings.TrimPrefix(r.URL.Path, filePathPrefix), 10, 64)
	if err != nil || file >= uint64(len(o.items)) {
		io.WriteString(w, "ok")
		return
	}
	it := o.items[file]
	status := http.StatusOK
	length := it.bytes * int64(it.parts)
	var first, last int64
	if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last); err == nil {
		last = min(last, length-1)
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, last, length))
		status = http.StatusPartialContent
		length = last - first + 1
	}
	if it.kind == fileWithVary {
		h.Set("Vary", "Accept")
	}
	h.Set("Content-Type", "image/jpeg")
	h.Set("Content-Length", strconv.FormatInt(length, 10))
	h.Set("Accept-Ranges", "bytes")
	h.Set("Etag", fmt.Sprintf(`"%d"`, file))
	o.mu.Lock()
	o.sent.add(length)
	o.mu.Unlock()
	w.WriteHeader(status)
	for ; length > 0; length -= int64(len(o.noise)) {
		w.Write(o.noise[:min(length, int64(len(o.noise)))])
	}
}

// replay sends the requests in order. Requests for one file never overlap, so that collapsing plays no part.
func (c *fullCache) replay(ctx context.Context, items []item, requests []itemRequest) error {
	var next atomic.Int64
	var busyFiles [4096]sync.Mutex
	clients, ctx := errgroup.WithContext(ctx)
	for range offloadClients {
		clients.Go(func() error {
			buf := make([]byte, 256<<10)
			for {
				i := int(next.Add(1)) - 1
				if i >= len(requests) {
					return nil
				}
				if err := c.awaitSpace(ctx); err != nil {
					return err
				}
				it := items[requests[i].item]
				if err := c.awaitWrites(it.bytes); err != nil {
					return err
				}
				busy := &busyFiles[it.file%len(busyFiles)]
				busy.Lock()
				err := c.get(ctx, it, requests[i].afterPurge, buf)
				busy.Unlock()
				if err != nil {
					return err
				}
			}
		})
	}
	return clients.Wait()
}

// get requests an item, and checks the status and length of the response.
func (c *fullCache) get(ctx context.Context, it item, afterPurge bool, buf []byte) error {
	url := fmt.Sprint("http://", c.plainAddr, filePathPrefix, it.file)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "image/*")
	wantStatus := http.StatusOK
	if it.kind == videoRange {
		first := int64(it.part) * it.bytes
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", first, first+it.bytes-1))
		wantStatus = http.StatusPartialContent
	}
	if afterPurge {
		if err := c.purge(req); err != nil {
			return err
		}
	}
	status, length, err := exchangeAndCount(req, buf)
	if err == nil && (status != wantStatus || length != it.bytes) {
		return fmt.Errorf("%s: got status %d with %d bytes, want %d with %d", url, status, length, wantStatus, it.bytes)
	}
	return err
}

// sendPurge purges the URL that get is about to request.
func sendPurge(get *http.Request) error {
	req := get.Clone(get.Context())
	req.Method = "PURGE"
	req.Header["Idempotency-Key"] = nil // lets the client repeat it if the server has closed the connection
	status, _, err := exchangeAndCount(req, make([]byte, 512))
	if err == nil && status/100 != 2 && status != http.StatusNotFound {
		return fmt.Errorf("PURGE %s: got status %d", req.URL, status)
	}
	return err
}

// exchangeAndCount sends a request, and reads the body through buf.
func exchangeAndCount(req *http.Request, buf []byte) (status int, length int64, err error) {
	resp, err := client.Do(req)
	if err != nil {
		return 0, 0, err
	}
	defer resp.Body.Close()
	length, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, resp.Body, buf) // Discard alone would ignore buf
	return resp.StatusCode, length, err
}
