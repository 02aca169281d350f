package message

import "testing"

func TestRedirectsToItself(t *testing.T) {
	for _, c := range []struct {
		method, target string
		status         int
		location       string
		want           bool
	}{
		{"GET", "/a?b=1", 301, "https://a.test/a?b=1", true},
		{"HEAD", "/a", 308, "HTTPS://A.test:443/a#top", true},
		{"GET", "/", 302, "https://a.test", true},
		{"GET", "/a/b", 303, "b", true},
		{"GET", "/a%2Fb", 307, "//a.test/a%2Fb", true},
		{"GET", "/a%2Fb", 307, "/a/b", false},
		{"GET", "/a", 301, "http://a.test/a", false},
		{"GET", "/a", 301, "https://a.test:8443/a", false},
		{"GET", "/a", 301, "https://www.a.test/a", false},
		{"GET", "/a", 301, "/a/", false},
		{"GET", "/a?b=1", 301, "/a", false},
		{"GET", "/a?", 301, "/a", false},
		{"GET", "/a", 301, "/a?", false},
		{"GET", "/a?", 301, "/a?", true},
		{"POST", "/a", 303, "/a", false},
		{"GET", "/a", 200, "/a", false},
		{"GET", "/a", 304, "/a", false},
		{"GET", "/a", 301, "https://[a", false},
		{"GET", "/%zz", 301, "/a", false},
	} {
		r := Request{Method: c.method, Scheme: "https", Host: "a.test", Target: c.target}
		got := r.RedirectsToItself(c.status, []Field{{Name: "location", Value: c.location}})
		if got != c.want {
			t.Errorf("%s %s with %d to %s: got %t, want %t", c.method, c.target, c.status, c.location, got, c.want)
		}
	}
	r := Request{Method: "GET", Scheme: "https", Host: "a.test", Target: "/a"}
	if r.RedirectsToItself(301, nil) {
		t.Error("got a loop, want none without a Location")
	}
}
