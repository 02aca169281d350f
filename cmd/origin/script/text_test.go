package script

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestTextCompressesLikeARealPage(t *testing.T) {
	w := httptest.NewRecorder()
	New().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/text/100kB.html?private", nil))
	if w.Body.Len() != 100_000 || w.Header().Get("Cache-Control") != "private" {
		t.Fatalf("got %d bytes with %v, want 100,000 private bytes", w.Body.Len(), w.Header())
	}
	if size := len(gzipString(w.Body.String())); size < 20_000 || size > 35_000 {
		t.Errorf("gzip leaves %d bytes, want 20,000 to 35,000", size)
	}
	w = httptest.NewRecorder()
	New().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/text/2MB.html", nil))
	if w.Code != http.StatusNotFound {
		t.Errorf("got status %d for a page beyond the limit, want 404", w.Code)
	}
}
