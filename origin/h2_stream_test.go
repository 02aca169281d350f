package origin

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
)

// A 304 may have the Content-Length of the page (RFC 9110 8.6).
func TestHTTP2StatusWithoutABodyMayHaveALength(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.Path[1:])
		w.Header().Set("Content-Length", "100")
		w.WriteHeader(status)
		if r.URL.RawQuery == "flush" { // the stream ends in a frame of its own
			w.(http.Flusher).Flush()
		}
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	f := newFixture(t, Config{URL: server.URL, CA: writeCAFile(t, server), Protocol: protocolH2})
	for target, complete := range map[string]bool{"/304": true, "/304?flush": true, "/204": true, "/200": false} {
		resp, err := f.do("GET", target, nil)
		if err == nil {
			_, err = io.ReadAll(resp.Body)
			resp.Body.Close()
		}
		want(t, target+" is complete", err == nil, complete)
	}
}
