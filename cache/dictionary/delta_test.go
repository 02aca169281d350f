package dictionary

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/klauspost/compress/zstd"

	"edgecdn/publish"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

const (
	siteHost         = "www.example.com"
	oldPath, newPath = "js/app-AAAAAAAA.js", "js/app-BBBBBBBB.js"
)

var (
	oldText = strings.Repeat("function old() {}\n", 100)
	newText = oldText + "function added() {}\n"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func fields(pairs ...string) (list []message.Field) {
	for i := 0; i < len(pairs); i += 2 {
		list = append(list, message.Field{Name: pairs[i], Value: pairs[i+1]})
	}
	return list
}

func offerOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return ":" + base64.StdEncoding.EncodeToString(sum[:]) + ":"
}

// exchange is a request for newPath from a client that has oldPath. Zero fields have defaults.
type exchange struct {
	host              route.Host
	files             map[string]string // published beside the two files, or in their place
	target, offer     string
	sent              string // the content of the ordinary response
	length            int64
	request, response []string // further headers
}

// run returns the header and the delta, if any.
func (x exchange) run(t *testing.T) (*Compressor, []message.Field, []byte) {
	sites := must(publish.Open(publish.Node{Name: "a", Dir: t.TempDir(), Host: func(string) string { return "" }}, slog.New(slog.DiscardHandler)))
	x.host.Names, x.host.Origin = []string{siteHost}, route.Published
	sites.Apply(publish.Config{}, [][]string{x.host.Names})
	var running sync.WaitGroup
	running.Go(func() { sites.Run(t.Context()) })
	t.Cleanup(running.Wait)

	files := map[string]string{oldPath: oldText, newPath: newText}
	maps.Copy(files, x.files)
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for name, text := range files {
		w.WriteHeader(&tar.Header{Name: name, Size: int64(len(text))})
		io.WriteString(w, text)
	}
	w.Close()
	site := must(sites.Site(siteHost, false))
	must(site.Change(t.Context(), publish.Change{Action: publish.Publish, Files: must(site.Unpack(&archive, publish.WholeLimit)).Files}))
	must(sites.Find(t.Context(), siteHost, publish.Request{Path: newPath})) // as the ordinary response does

	table := must(route.NewTable([]route.Host{x.host}))
	c := New(sites.KeptVersions, table.Match)
	r := &message.Request{Method: "GET", Scheme: "https", Host: siteHost, Target: cmp.Or(x.target, "/"+newPath)}
	r.Fields = fields(append(x.request, "accept-encoding", "dcz", "available-dictionary", cmp.Or(x.offer, offerOf(files[oldPath])))...)
	r.Route = must(must(table.Match(r.Host, r.Target)).Apply(&route.Request{Method: r.Method, Scheme: r.Scheme, Host: r.Host, Target: r.Target}))
	if !c.OffersDictionary(r) {
		t.Fatal("the request offers no dictionary")
	}
	sent := cmp.Or(x.sent, files[newPath])
	header := c.Announce(fields(x.response...), r, 200)
	header, delta := c.Delta(r, header, fmt.Sprintf(`"%x"`, sha256.Sum256([]byte(sent))), cmp.Or(x.length, int64(len(newText))))
	return c, header, delta
}

func TestDeltaDecodesToTheFile(t *testing.T) {
	c, header, delta := exchange{response: []string{"content-length", "1", "content-encoding", "br", "content-type", "text/javascript"}}.run(t)
	decoder := must(zstd.NewReader(nil, zstd.WithDecoderDictRaw(0, []byte(oldText))))
	defer decoder.Close()
	if got, err := decoder.DecodeAll(delta, nil); string(got) != newText {
		t.Errorf("decoded %d bytes (%v), want the new file", len(got), err)
	}
	for name, want := range map[string]string{"content-length": fmt.Sprint(len(delta)), "content-encoding": "dcz", "content-type": "text/javascript"} {
		if got := message.Values(header, name); !slices.Equal(got, []string{want}) {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	if _, ok := message.Get(header, "etag"); !ok || c.Stats().Sent.Load() != 1 || c.Stats().Encoded.Load() != 1 {
		t.Errorf("header %v and %d deltas sent, want an ETag and one delta", header, c.Stats().Sent.Load())
	}
	_, header, _ = exchange{host: route.Host{Policy: route.Policy{Response: route.Fields{Remove: []string{"ETag"}}}}}.run(t)
	if tag, ok := message.Get(header, "etag"); ok {
		t.Errorf("ETag %s, want none where the route removes it", tag)
	}
	for length, want := range map[int]bool{len(delta): false, len(delta) + 1: true} {
		if _, _, got := (exchange{length: int64(length)}).run(t); (got != nil) != want {
			t.Errorf("a delta of %d bytes replaces %d: %v, want %v", len(delta), length, got != nil, want)
		}
	}
}

// The size of a delta tells the client something about both files.
func TestWhoGetsADelta(t *testing.T) {
	routeFor := func(path string, p route.Policy) route.Host {
		return route.Host{Routes: []route.Path{{Path: path, Policy: p}}}
	}
	staff := route.Policy{Access: route.Access{Allow: []string{"198.51.100.0/24"}}}
	redirects := func(text string) map[string]string { return map[string]string{"_redirects": text} }
	rewriting := func(w route.Rewrite) route.Host { return route.Host{Rewrite: &w} }
	largest := strings.Repeat("a", fileBytesMax)
	for name, c := range map[string]struct {
		exchange
		want bool
	}{
		"an ordinary client":                {exchange{}, true},
		"with a query":                      {exchange{target: "/" + newPath + "?v=1"}, true},
		"a rule for another file":           {exchange{files: redirects("/js/other.js /404.html 404!")}, true},
		"the dictionary is hidden":          {exchange{files: redirects("/" + oldPath + " /404.html 404!")}, false},
		"the dictionary is redirected":      {exchange{files: redirects("/" + oldPath + " /elsewhere 301!")}, false},
		"the dictionary is restricted":      {exchange{host: routeFor("/"+oldPath, staff)}, false},
		"a rule restricts the dictionary":   {exchange{host: route.Host{Rules: []route.Rule{{When: route.When{Conditions: route.Conditions{Path: []string{"/js/app-A*"}}}, Policy: staff}}}}, false},
		"the host redirects the dictionary": {exchange{host: route.Host{Redirects: []route.Redirect{{Path: "/" + oldPath, To: "/elsewhere"}}}}, false},
		"a rewrite maps the folder":         {exchange{host: rewriting(route.Rewrite{StripPrefix: "/v1"}), target: "/v1/" + newPath}, true},
		"a rewrite hides all other files":   {exchange{host: rewriting(route.Rewrite{To: "/" + newPath})}, false},
		"a rewrite changes the name":        {exchange{host: rewriting(route.Rewrite{To: "/" + newPath}), target: "/js/app-CCCCCCCC.js"}, false},
		"the dictionary is unknown":         {exchange{offer: offerOf("other")}, false},
		"the offer is malformed":            {exchange{offer: "a"}, false},
		"the dictionary is another script":  {exchange{files: map[string]string{"js/b-AAAAAAAA.js": "b"}, offer: offerOf("b")}, false},
		"the dictionary needs escaping":     {exchange{files: map[string]string{"js/app-A A.js": "b"}, offer: offerOf("b")}, false},
		"the pattern excludes the file":     {exchange{response: []string{useAsDictionary, `match="app-A*"`}}, false},
		"the site's own pattern":            {exchange{response: []string{useAsDictionary, `match="/*"`}}, true},
		"a compressed copy was chosen":      {exchange{files: map[string]string{newPath + ".br": "BR"}, sent: "BR"}, true},
		"the response is of another file":   {exchange{sent: "a fallback"}, false},
		"the file does not exist":           {exchange{target: "/js/app-CCCCCCCC.js"}, false},
		"the largest files":                 {exchange{files: map[string]string{oldPath: largest, newPath: largest}}, true},
		"the dictionary is too large":       {exchange{files: map[string]string{oldPath: largest + "a"}}, false},
		"the file is too large":             {exchange{files: map[string]string{newPath: largest + "a"}}, false},
		"no-transform in the request":       {exchange{request: []string{"cache-control", "No-Transform"}}, false},
		"no-transform in the response":      {exchange{response: []string{"cache-control", "public, no-transform"}}, false},
		"no-transform in another header":    {exchange{response: []string{"x-a", "no-transform", "cache-control", "public"}}, true},
		"a page that may not read the file": {exchange{request: []string{"sec-fetch-site", "cross-site", "sec-fetch-mode", "no-cors"}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			compressor, _, delta := c.run(t)
			if ignored := compressor.Stats().Ignored.Load() == 1; (delta != nil) != c.want || ignored == c.want {
				t.Errorf("delta: %v, counted as ignored: %v; want a delta: %v", delta != nil, ignored, c.want)
			}
		})
	}
}

func TestWhichPagesMayRead(t *testing.T) {
	const page = "https://page.example"
	for _, c := range []struct {
		site, mode, origin, allowed string
		want                        bool
	}{
		{"", "no-cors", "", "", true}, {"same-origin", "no-cors", "", "", true}, {"cross-site", "", "", "", true},
		{"cross-site", "navigate", "", "", true}, {"cross-site", "same-origin", "", "", true},
		{"cross-site", "cors", page, "*", true}, {"cross-site", "cors", page, page, true},
		{"cross-site", "cors", page, "https://other.example", false}, {"cross-site", "cors", "", "*", false},
		{"cross-site", "cors", "", "", false}, {"same-site", "no-cors", page, "*", false},
	} {
		r := &message.Request{Fields: fields("sec-fetch-site", c.site, "sec-fetch-mode", c.mode, "origin", c.origin)}
		r.Fields = slices.DeleteFunc(r.Fields, func(f message.Field) bool { return f.Value == "" })
		if got := isReadable(r, fields("access-control-allow-origin", c.allowed)); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestOffers(t *testing.T) {
	good := offerOf(oldText)
	for _, c := range []struct {
		method, origin string
		fields         []string
		want           bool
	}{
		{"GET", route.Published, []string{"available-dictionary", good, "accept-encoding", "br, dcz"}, true},
		{"HEAD", route.Published, []string{"available-dictionary", good, "accept-encoding", "dcz"}, false},
		{"GET", "server", []string{"available-dictionary", good, "accept-encoding", "dcz"}, false},
		{"GET", route.Published, []string{"available-dictionary", good, "accept-encoding", "br"}, false},
		{"GET", route.Published, []string{"accept-encoding", "dcz"}, false},
		{"GET", route.Published, []string{"available-dictionary", good, "accept-encoding", "dcz", "range", "bytes=0-1"}, false},
		{"GET", route.Published, []string{"available-dictionary", good, "accept-encoding", "dcz", "if-match", "*"}, false},
	} {
		if got := New(nil, nil).OffersDictionary(&message.Request{Method: c.method, Route: &route.Route{Origin: c.origin}, Fields: fields(c.fields...)}); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
	for offer, want := range map[string]bool{
		good: true, strings.Replace(good, "=", "", 1): true, good[1:]: false, good[:len(good)-1]: false, ":YWJj:": false, ":!" + good[2:]: false,
	} {
		if _, ok := offeredHash(&message.Request{Fields: fields("available-dictionary", offer)}); ok != want {
			t.Errorf("%s is accepted: %v, want %v", offer, ok, want)
		}
	}
}

func TestAnnouncements(t *testing.T) {
	const match, vary = `match="/js/app-*.js"`, "Accept-Encoding, Available-Dictionary"
	published, removing := &route.Route{Origin: route.Published}, &route.Route{Origin: route.Published, Response: route.Fields{Remove: []string{useAsDictionary}}}
	for _, c := range []struct {
		route        *route.Route
		path         string
		status       int
		header, want []string
	}{
		{published, newPath, 200, nil, []string{useAsDictionary, match, "vary", vary}},
		{published, newPath, 304, []string{"vary", "Accept-Encoding"}, []string{"vary", vary, useAsDictionary, match}},
		{published, newPath, 206, []string{"vary", "Origin"}, []string{"vary", "Origin", "vary", vary}},
		{published, "a.wasm", 200, []string{useAsDictionary, "own"}, []string{useAsDictionary, "own", "vary", vary}},
		{published, newPath, 404, nil, nil}, {published, "app.js", 200, nil, nil},
		{removing, newPath, 200, nil, nil}, {&route.Route{Origin: "server"}, newPath, 200, nil, nil},
	} {
		got := New(nil, nil).Announce(fields(c.header...), &message.Request{Route: c.route, Target: "/" + c.path}, c.status)
		if !slices.Equal(got, fields(c.want...)) {
			t.Errorf("%d for %s with %q: got %v, want %q", c.status, c.path, c.header, got, c.want)
		}
	}
}

func TestPatternMatches(t *testing.T) {
	for _, c := range []struct {
		match, path string
		want        bool
	}{
		{"/a/*.js", "/a/b/c.js", true}, {"/a/*.js", "/a/c.css", false}, {"/a/*.js", "/b/c.js", false}, {"/a/*.js", "/a/%41.js", false},
		{"/a.js", "/a.js", true}, {"/a.js", "/a.json", false}, {"b*", "/dir/b1", true}, {"b*", "/b1", false},
	} {
		if got := parsePattern(`match="`+c.match+`"`, "/dir/page").matches(c.path); got != c.want {
			t.Errorf("%s matches %s: %v, want %v", c.match, c.path, got, c.want)
		}
	}
}

func TestDeltaIsEncodedOnceAndOnlyFromReadableFiles(t *testing.T) {
	var d deltaCache
	old, file := publish.File{Path: oldPath}, publish.File{Path: newPath}
	allBut := func(damaged string) readFunc {
		return func(f publish.File) ([]byte, error) {
			if f.Path == damaged {
				return nil, io.ErrUnexpectedEOF
			}
			return []byte(oldText), nil
		}
	}
	for i, c := range []struct {
		damaged string
		want    bool
	}{{oldPath, false}, {newPath, false}, {"", true}, {newPath, true}} {
		if got := d.get(old, file, allBut(c.damaged)) != nil; got != c.want {
			t.Errorf("request %d gets a delta: %v, want %v", i, got, c.want)
		}
	}
	if failed, encoded := d.stats.Failed.Load(), d.stats.Encoded.Load(); failed != 2 || encoded != 1 {
		t.Errorf("%d failed and %d encoded, want 2 and 1", failed, encoded)
	}
}
