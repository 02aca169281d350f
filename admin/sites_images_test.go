package admin

import (
	"encoding/json"
	"strings"
	"sync"
	"testing"

	"edgecdn/cache/preload"
	"edgecdn/publish"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// newImagesServer returns a server for the sites of newSites, which convert images.
func newImagesServer(t *testing.T) *Server {
	t.Helper()
	table, err := route.NewTable([]route.Host{{
		Names:  []string{"*"},
		Origin: "o", Cache: route.Cache{Images: &route.Images{Widths: []int{320}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	preloader := preload.New(preload.Config{
		Self: "a", Cache: refusingCache{}, WithoutToken: strings.Clone, Match: table.Match,
		Capacity: func() int64 { return 1 },
		Nodes:    func() []preload.Node { return []preload.Node{{Name: "a", Site: "fra", Serving: true}} },
		Owner:    func(string, *message.Request) string { return "" },
	})
	var running sync.WaitGroup
	running.Go(func() { preloader.Run(t.Context()) })
	t.Cleanup(running.Wait)
	s, _, _ := newTestServer(t, &fakeNode{sites: newSites(t), preloader: preloader})
	return s
}

// publishFile publishes a.example with one file, and returns the ID of the preload that this starts, or "".
func publishFile(t *testing.T, s *Server, token, name, content string) string {
	t.Helper()
	w := s.do(testRequest{
		method: "PUT", path: "/v1/sites/a.example", body: tarOf(name, content), authorization: "Bearer " + token,
		header: []string{"Content-Type", "application/x-tar"},
	})
	var receipt publish.Receipt
	if err := json.Unmarshal(w.Body.Bytes(), &receipt); err != nil || w.Code != 200 {
		t.Fatalf("publishing %s: got %d %s", name, w.Code, w.Body)
	}
	return receipt.ImagePreload
}

func TestPublishPreloadsOnlyNewImages(t *testing.T) {
	s := newImagesServer(t)
	ci := addToken(t, s, Token{Name: "ci", Scopes: []string{"publish"}})
	for _, c := range []struct {
		name, content string
		isPreloaded   bool
	}{
		{"index.html", "home", false},
		{"a.jpg", "photo", true},
		{"renamed.jpg", "photo", false},
		{"renamed.jpg", "another photo", true},
	} {
		if id := publishFile(t, s, ci, c.name, c.content); (id != "") != c.isPreloaded {
			t.Errorf("%+v: got the preload %q", c, id)
		}
	}
}

func TestPublishScopeReadsOnlyItsOwnPreload(t *testing.T) {
	s := newImagesServer(t)
	ci := addToken(t, s, Token{Name: "ci", Scopes: []string{"publish"}, Hosts: []string{"a.example"}})
	other := addToken(t, s, Token{Name: "other", Scopes: []string{"publish"}})
	job := preloadsPath + "/" + publishFile(t, s, ci, "a.jpg", "photo")
	for _, c := range []struct {
		token, method, path string
		status              int
	}{
		{ci, "GET", job, 200},
		{other, "GET", job, 404},
		{ci, "GET", preloadsPath, 403},
		{ci, "GET", job + "/events", 403},
		{ci, "DELETE", job, 403},
		{ci, "POST", preloadsPath, 403},
	} {
		w := s.do(testRequest{method: c.method, path: c.path, authorization: "Bearer " + c.token})
		if w.Code != c.status {
			t.Errorf("%s %s: got %d %s, want %d", c.method, c.path, w.Code, w.Body, c.status)
		}
	}
}
