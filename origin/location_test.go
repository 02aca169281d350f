package origin

import (
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"edgecdn/cmd/origin/script"
)

func TestHostFromURL(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, _ *script.Script, cfg Config) {
		url := cfg.URL
		want(t, "the client's", newFixture(t, cfg).echo("/_origin/echo").Host, "client.example")
		cfg.HostFrom = hostFromURL
		want(t, "the URL's", "://"+newFixture(t, cfg).echo("/_origin/echo").Host, url[len(url)-len("://127.0.0.1:12345"):])
	})
}

func TestLocationRewriting(t *testing.T) {
	var location atomic.Value
	b := newBackend(t)
	b.setHandler(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", location.Load().(string))
		w.WriteHeader(302)
	})
	originURL := "http://" + b.address
	plain := newFixture(t, Config{URL: originURL, Locations: true, Host: "shop.example"})
	based := newFixture(t, Config{URL: originURL + "/base/", Locations: true})
	disabled := newFixture(t, Config{URL: originURL})
	for _, c := range []struct {
		f        *fixture
		from, to string
	}{
		{plain, originURL + "/login?a=b#c", "/login?a=b#c"},
		{plain, originURL, "/"},
		{plain, originURL + "?a", "/?a"},
		{plain, "//" + b.address + "/x", "/x"},
		{plain, originURL + "//evil.example/", "/.//evil.example/"},
		{plain, originURL + `/\evil.example/`, `/./\evil.example/`},
		{based, originURL + `/base/\evil.example/`, `/./\evil.example/`},
		{plain, originURL + "/\t/evil.example/", originURL + "/\t/evil.example/"}, // browsers drop the tab
		{plain, originURL + `/a\b`, `/a\b`},
		{plain, "HTTP://Shop.Example:80/%7ejoe", "/%7ejoe"},
		{plain, "https://shop.example/x", "/x"}, // X-Forwarded-Proto is https
		{plain, "https://shop.example:8443/x", "https://shop.example:8443/x"},
		{plain, "ftp://shop.example/x", "ftp://shop.example/x"},
		{plain, "http://shop.example.evil/x", "http://shop.example.evil/x"},
		{plain, "http://a@shop.example/x", "http://a@shop.example/x"},
		{plain, "https://shop.example/asked?for", "https://shop.example/asked?for"}, // a relative Location would loop
		{plain, "/x", "/x"},
		{plain, "x", "x"},
		{plain, "http://[", "http://["},
		{based, originURL + "/base/x", "/x"},
		{based, originURL + "/base", "/"},
		{based, originURL + "/based", originURL + "/based"},
		{based, originURL + "/x", originURL + "/x"},
		{disabled, originURL + "/x", originURL + "/x"},
	} {
		location.Store(c.from)
		r, err := http.NewRequestWithContext(t.Context(), "GET", "http://client.example/", nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, fields, err := c.f.Forward(originRequest(r, "/asked?for", []Field{{"x-forwarded-proto", "https"}}))
		if err != nil {
			t.Fatal(err)
		}
		io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		want(t, c.from, firstValue(fields, "location"), c.to)
	}
}

// A Location with the request's own target keeps the origin's address only if the client could loop.
func TestLocationOfTheRequestedTarget(t *testing.T) {
	var status atomic.Int64
	b := newBackend(t)
	absolute := "http://" + b.address + "/form"
	b.setHandler(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", absolute)
		w.WriteHeader(int(status.Load()))
	})
	f := newFixture(t, Config{URL: "http://" + b.address, Locations: true})
	for _, c := range []struct {
		method   string
		status   int64
		location string
	}{
		{"POST", 301, "/form"}, {"POST", 302, "/form"}, {"POST", 303, "/form"}, {"PUT", 303, "/form"},
		{"PUT", 201, "/form"}, {"POST", 307, absolute}, {"POST", 308, absolute}, {"PUT", 301, absolute},
		{"DELETE", 302, absolute}, {"GET", 303, absolute}, {"HEAD", 302, absolute},
	} {
		status.Store(c.status)
		r, err := http.NewRequestWithContext(t.Context(), c.method, "http://client.example/", nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, fields, err := f.Forward(originRequest(r, "/form", nil))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		want(t, fmt.Sprint(c.method, " ", c.status), firstValue(fields, "location"), c.location)
	}
}
