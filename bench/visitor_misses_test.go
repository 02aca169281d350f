package main

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

func TestStoredVisitorRequestsNeverRepeatAURL(t *testing.T) {
	stored := &visitorRows()[1]
	urls := strings.Fields(visitorURLs(&server{}, stored, 0, 3) + visitorURLs(&server{}, stored, 0, 3))
	slices.Sort(urls)
	if got := len(slices.Compact(urls)); got != 6 {
		t.Errorf("two connections of 3 requests have %d different URLs, want 6", got)
	}
}

func TestVisitorRowsRefuseTheWrongWayThroughTheCache(t *testing.T) {
	for _, stores := range []bool{false, true} {
		var count atomic.Int64
		proxy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if got := len(r.Cookies()); got != 8 {
				t.Errorf("got %d cookies, want a browser's 8", got)
			}
			if !stores {
				count.Add(1)
			}
			w.Header().Set("X-Origin-Count", strconv.FormatInt(count.Load(), 10))
			w.Write(make([]byte, 20_000))
		}))
		defer proxy.Close()
		for _, spec := range visitorRows() {
			err := prepareVisitor(t.Context(), nil, &server{tlsAddr: proxy.Listener.Addr().String()}, &spec)
			wantAccepted := stores == (spec.name == visitorStoredRow)
			if (err == nil) != wantAccepted {
				t.Errorf("%s, proxy stores: %v: got %v, want accepted: %v", spec.name, stores, err, wantAccepted)
			}
		}
	}
}
