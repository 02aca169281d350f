package main

// heap.go measures the Go heap memory used per stored object.

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

const heapObjects = 20_000

var heapAlloc = regexp.MustCompile(`# HeapAlloc = (\d+)`)

func measureHeap(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	r, edge := s.newResult(t), t.servers[0]
	r.Text = fmt.Sprintf("Growth of the live Go heap for %d cached responses of 1 kB: key, header and both indexes. Bodies are outside the heap. The first hit over each protocol adds an encoded header.", heapObjects)
	r.Columns = []string{"", "bytes an object"}
	before, err := edge.liveHeap(ctx)
	if err != nil {
		return nil, err
	}
	for _, state := range []string{"stored", "after a hit over HTTP/1.1"} {
		var clients loopGroup
		for paths := range slices.Chunk(sizes[0].paths(heapObjects), heapObjects/8) {
			clients.run(func() (_ int64, err error) {
				for i := 0; i < len(paths) && err == nil; i++ {
					_, _, err = httpGet(ctx, "http://"+edge.plainAddr+paths[i])
				}
				return 0, err
			})
		}
		if _, err := clients.wait(); err != nil {
			return nil, err
		}
		after, err := edge.liveHeap(ctx)
		if err != nil {
			return nil, err
		}
		r.Rows = append(r.Rows, []string{state, fmt.Sprint((after - before) / heapObjects)})
	}
	return r, nil
}

func (srv *server) liveHeap(ctx context.Context) (_ int64, err error) {
	srv.awaitIdle()
	var profile string
	for range 2 { // the second collection empties the pools
		if profile, err = srv.callAdmin(ctx, http.MethodGet, "/debug/pprof/heap?gc=1&debug=1", ""); err != nil {
			return 0, err
		}
	}
	return firstNumber("the heap profile", heapAlloc, profile)
}

// callAdmin sends a request to edge's admin API and returns the response body.
func (srv *server) callAdmin(ctx context.Context, method, path, content string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+srv.adminAddr+path, strings.NewReader(content))
	if err != nil {
		return "", err
	}
	req.Header.Set("Authorization", "Bearer "+srv.token)
	req.Header.Set("Content-Type", "application/json")
	text, _, err := send(req)
	return string(text), err
}
