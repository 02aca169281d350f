package main

import (
	"net/http/httptest"
	"testing"
)

func TestCookieMixesDifferOnlyInCookies(t *testing.T) {
	const count = 10_000
	files := staticFiles(500)
	guests, mixed := cookieMixes[0].requests(files, count), cookieMixes[1].requests(files, count)
	requestsWith := map[string]int{}
	for i, request := range mixed {
		requestsWith[request.cookies]++
		request.cookies = ""
		if request != guests[i] {
			t.Fatalf("request %d is %+v, but %+v for guests", i, request, guests[i])
		}
	}
	for cookies, percent := range map[string]int{"": 25, analyticsCookies: 45, languageCookies: 20, sessionCookies: 10} {
		if got := 100 * requestsWith[cookies] / count; got < percent-2 || got > percent+1 {
			t.Errorf("%d %% of the requests have %q, want %d %%", got, cookies, percent)
		}
	}
}

func TestStaticOriginCountsFilesAndRanges(t *testing.T) {
	files := staticFiles(126)
	origin := newStaticOrigin(files)
	listening := httptest.NewServer(origin)
	defer listening.Close()
	send := func(f staticFile) error {
		return staticRequest{staticFile: f}.send(t.Context(), listening.Listener.Addr().String(), make([]byte, 4096))
	}
	for _, f := range []staticFile{files[0], files[125]} {
		if err := send(f); err != nil {
			t.Error(err)
		}
	}
	if send(staticFile{path: "/missing", bytes: 1}) == nil {
		t.Error("a response of the wrong length passes")
	}
	if got := origin.requests.Load(); got != 2 || !files[125].isVideo() {
		t.Errorf("the origin has counted %d requests, want those for a file and a video", got)
	}
}
