package preload

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"edgecdn/cache"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// fixture is a single node with a fake cache, in which every response has 10 bytes.
type fixture struct {
	*Preloader
	t          *testing.T
	listBodies map[string]string // bodies by target; the prefix "->" marks a redirect
	resultFor  func(target string) cache.Preloaded

	mu            sync.Mutex
	loadedTargets []string
}

func withFixture(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		table, err := route.NewTable([]route.Host{{
			Names: []string{"a.test", "forbidden.test"}, Origin: "o",
			Redirects: []route.Redirect{{Scheme: "http", To: "https://{host}{target}"}},
		}})
		if err != nil {
			t.Fatal(err)
		}
		b := &fixture{t: t, resultFor: func(string) cache.Preloaded { return cache.Preloaded{} }}
		b.Preloader = New(Config{
			WithoutToken: strings.Clone,
			Self:         "a", Cache: b, Match: table.Match, Capacity: func() int64 { return 10_000 },
			Nodes: func() []Node { return []Node{{Name: "a", Site: "fra", Serving: true}, {Name: "b", Site: "down"}} },
			Owner: func(string, *message.Request) string { return "" },
		})
		var running sync.WaitGroup
		running.Go(func() { b.Run(t.Context()) })
		t.Cleanup(running.Wait)
		test(b)
	})
}

func (b *fixture) Preload(_ context.Context, r *message.Request, progress func(int64)) cache.Preloaded {
	b.mu.Lock()
	b.loadedTargets = append(b.loadedTargets, r.Target)
	b.mu.Unlock()
	progress(10)
	return b.resultFor(r.Target)
}

func (b *fixture) FetchUncached(_ context.Context, r *message.Request) (*http.Response, error) {
	text, found := b.listBodies[r.Target]
	resp := &http.Response{StatusCode: 200, Body: io.NopCloser(strings.NewReader(text))}
	if to, ok := strings.CutPrefix(text, "->"); ok {
		resp.StatusCode, resp.Header = 301, http.Header{"Location": {to}}
	} else if !found {
		resp.StatusCode = 404
	}
	return resp, nil
}

func (b *fixture) start(q Request) (*Job, error) {
	if q.Sites == nil {
		q.Sites = []string{"fra"}
	}
	return b.Start(q, "test", func(host string) bool { return host != "forbidden.test" })
}

func (b *fixture) runJob(q Request) Receipt {
	b.t.Helper()
	b.loadedTargets = nil
	job, err := b.start(q)
	if err != nil {
		b.t.Fatal(err)
	}
	<-job.Done()
	return job.Receipt()
}

func (b *fixture) checkReceipt(r Receipt, loaded string, failures ...string) {
	b.t.Helper()
	var got []string
	for _, f := range r.Failures {
		got = append(got, f.URL+": "+f.Reason)
	}
	if diff := cmp.Diff(failures, got) + cmp.Diff(loaded, strings.Join(b.loadedTargets, " ")); diff != "" || r.State != Done {
		b.t.Errorf("%s\n%s", r.State, diff)
	}
}

func numberedURLs(n int) (urls []string) {
	for i := range n {
		urls = append(urls, fmt.Sprint("https://a.test/", i))
	}
	return urls
}

func gzipText(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	io.WriteString(w, text)
	w.Close()
	return b.String()
}

func sitemapIndex(urls ...string) string {
	return "<sitemapindex><sitemap><loc>" + strings.Join(urls, "</loc></sitemap><sitemap><loc>") + "</loc></sitemap></sitemapindex>"
}

func TestSitemaps(t *testing.T) {
	withFixture(t, func(b *fixture) {
		b.listBodies = map[string]string{
			"/sitemap.xml": "->index.xml",
			"/index.xml":   sitemapIndex("/pages.xml.gz", "/list.txt", "/missing", "/page", "/loop", "/away", "/cut", "/index.xml"),
			"/pages.xml.gz": gzipText(gzipText("\uFEFF\r\n" + `<?xml version="1.0" encoding="ISO-8859-1"?><urlset xmlns="urn:sitemap">
				<url><loc> https://A.test:443/a?x=1&amp;y=2#top </loc><image:image><image:loc>https://a.test/ü (1).png</image:loc></image:image></url>
				<url><loc><![CDATA[https://a.test/%61?x=1&y=2]]></loc></url><url><loc>https://a.test/b?x&y=2</loc></url>
				<!-- <url><loc>https://a.test/comment</loc></url> --><url><loc/></url>
				<url><loc>https://other.test/</loc></url><url><loc>https://forbidden.test/</loc></url></urlset>`)),
			"/list.txt": "https://a.test\r\n\r\nhttp://a.test/plain\r\n",
			"/page":     "<!doctype html><html>",
			"/loop":     "->/loop",
			"/away":     "->https://forbidden.test/list.txt",
			"/cut":      "<urlset>\n<url><loc>https://a.test/hal",
		}
		b.checkReceipt(b.runJob(Request{Sitemaps: []string{"http://a.test/sitemap.xml"}}), "/a?x=1&y=2 /%C3%BC%20(1).png /b?x&y=2 /",
			"https://other.test/: this host is not served here",
			"https://forbidden.test/: "+ErrForbidden.Error(),
			"https://a.test/missing: status 404",
			"https://a.test/page: "+errNoSitemap.Error(),
			"https://a.test/loop: more than 5 redirects",
			"https://a.test/away: redirects to https://forbidden.test/list.txt: "+ErrForbidden.Error(),
			"https://a.test/cut: XML syntax error on line 2: unexpected EOF",
			"http://a.test/plain: redirects to https://a.test/plain")
	})
}

func TestPlaylists(t *testing.T) {
	withFixture(t, func(b *fixture) {
		b.listBodies = map[string]string{
			"/f/main?v=1": "#EXTM3U\n#EXT-X-MEDIA:NAME=\"a,URI=\",URI=\"de\",X=1\n#EXT-X-MEDIA:TYPE=CLOSED-CAPTIONS\n" +
				"#EXT-X-STREAM-INF:BANDWIDTH=1\n\nhd/list\n#EXT-X-I-FRAME-STREAM-INF:URI=\"/dash\"",
			"/f/de":      "#EXTM3U\r\n#EXT-X-BYTERANGE:9@0\r\nde.aac\r\n#EXT-X-BYTERANGE:9@9\r\nde.aac\r\n",
			"/f/hd/list": "#EXTM3U\n#EXT-X-KEY:URI=\"key\"\n#EXT-X-MAP:URI=\"../init\"\n#EXTINF:4,\n1.ts\n#EXT-X-GAP\n2.ts\n//a.test/3.ts",
			"/dash":      "<MPD/>",
		}
		b.checkReceipt(b.runJob(Request{Playlists: []string{"https://a.test/f/main?v=1"}}), "/f/main?v=1 /f/de /f/de.aac /f/hd/list /f/init /f/hd/1.ts /3.ts /dash",
			"https://a.test/dash: not an HLS playlist: it does not begin with #EXTM3U")
	})
}

func TestRateAndConcurrency(t *testing.T) {
	withFixture(t, func(b *fixture) {
		if r := b.runJob(Request{URLs: numberedURLs(41), Rate: 4}); r.Finished.Sub(r.Started) != 10*time.Second || r.Sites[0].Stored != 41 {
			b.t.Errorf("%+v", r)
		}
		b.resultFor = func(string) cache.Preloaded { time.Sleep(time.Minute); return cache.Preloaded{Cached: true} }
		if r := b.runJob(Request{URLs: numberedURLs(33)}); r.Finished.Sub(r.Started) != 3*time.Minute || r.Sites[0].Cached != 33 {
			b.t.Errorf("%+v", r)
		}
	})
}

func TestRetryAfterPausesTheSite(t *testing.T) {
	withFixture(t, func(b *fixture) {
		begin := time.Now()
		b.resultFor = func(target string) cache.Preloaded {
			if target == "/0" {
				return cache.Preloaded{Failure: "status 503", Retry: true, RetryAfter: time.Hour}
			}
			if since := time.Since(begin); since < retryAfterMax || since > 4*retryAfterMax {
				b.t.Errorf("the next URL came after %v", since)
			}
			return cache.Preloaded{}
		}
		r := b.runJob(Request{URLs: numberedURLs(2)})
		slices.Sort(b.loadedTargets)
		b.checkReceipt(r, "/0 /0 /0 /1", "https://a.test/0: status 503")
	})
}

func TestSitesStopWithoutNodesOrAtByteLimit(t *testing.T) {
	withFixture(t, func(b *fixture) {
		for maxBytes, stored := range map[int64]int{0: 501, 35: 4} {
			r := b.runJob(Request{URLs: numberedURLs(600), MaxBytes: maxBytes, Sites: []string{}})
			if r.State != Stopped || r.Sites[0].Error != errNoNode.Error() || r.Sites[1].Stored != stored || !strings.HasPrefix(r.Sites[1].Error, "byte limit") {
				b.t.Errorf("%+v", r)
			}
		}
	})
}

func TestLimits(t *testing.T) {
	withFixture(t, func(b *fixture) {
		b.listBodies = map[string]string{"/index": sitemapIndex(numberedURLs(listsMax)...)}
		if r := b.runJob(Request{Sitemaps: []string{"https://a.test/index"}}); r.Error != errTooManyLists.Error() {
			b.t.Errorf("%+v", r)
		}
		b.resultFor = func(string) cache.Preloaded { return cache.Preloaded{Failure: "no"} }
		if r := b.runJob(Request{URLs: numberedURLs(150)}); r.Failed != 150 || len(r.Failures) != failuresMax {
			b.t.Errorf("%d failed, %d named", r.Failed, len(r.Failures))
		}
		slow := Request{URLs: numberedURLs(2), Rate: rateMin}
		oldest, _ := b.start(slow)
		for range receiptsMax {
			job, _ := b.start(slow)
			job.Cancel()
		}
		if jobs := b.Jobs(); len(jobs) != receiptsMax || jobs[receiptsMax-1] != oldest || jobs[0].Receipt().Error != "canceled" {
			b.t.Errorf("%d jobs, the newest %+v", len(jobs), jobs[0].Receipt())
		}
		for running := 1; running <= jobsPerActorMax; running++ {
			if _, err := b.start(slow); errors.Is(err, ErrBusy) != (running == jobsPerActorMax) {
				b.t.Errorf("with %d running: %v", running, err)
			}
		}
	})
}

func TestOneActorLeavesJobsForOthers(t *testing.T) {
	withFixture(t, func(b *fixture) {
		slow := Request{URLs: numberedURLs(2), Rate: rateMin, Sites: []string{"fra"}}
		for i, want := range []int{8, 4, 0} {
			started := 0
			for range runningJobsMax {
				_, err := b.Start(slow, fmt.Sprint("token", i), func(string) bool { return true })
				if err == nil {
					started++
				} else if !errors.Is(err, ErrBusy) {
					b.t.Fatal(err)
				}
			}
			if started != want {
				b.t.Errorf("token %d started %d jobs, want %d", i, started, want)
			}
		}
	})
}

func TestOneActorLeavesReceiptsOfOthers(t *testing.T) {
	withFixture(t, func(b *fixture) {
		q := Request{URLs: numberedURLs(1), Sites: []string{"fra"}}
		other, err := b.Start(q, "other", func(string) bool { return true })
		if err != nil {
			b.t.Fatal(err)
		}
		<-other.Done()
		var ids []string
		for range receiptsMax {
			ids = append(ids, b.runJob(q).ID)
		}
		jobs := b.Jobs()
		if len(jobs) != receiptsMax || jobs[receiptsMax-1] != other || jobs[receiptsMax-2].Receipt().ID != ids[1] {
			b.t.Errorf("%d receipts, the oldest of %s; want only the first of the flood dropped",
				len(jobs), jobs[len(jobs)-1].Receipt().Actor)
		}
	})
}

func TestRefusedRequests(t *testing.T) {
	withFixture(t, func(b *fixture) {
		one := numberedURLs(1)
		for want, q := range map[string]Request{
			"specify URLs":          {},
			"not an absolute":       {URLs: []string{"a.test/x"}},
			"http or https":         {Sitemaps: []string{"file:///sitemap.xml"}},
			"not served here":       {Playlists: []string{"https://other.test/"}},
			"token is not valid":    {URLs: []string{"https://FORBIDDEN.test/"}},
			"longer than":           {URLs: []string{one[0] + strings.Repeat("x", urlBytesMax)}},
			"split the preload":     {URLs: make([]string, urlsMax+1)},
			`["down" "fra"]`:        {URLs: one, Sites: []string{"ams"}},
			"no wildcards":          {URLs: []string{"https://a.test/img/*"}},
			"the rate":              {URLs: one, Rate: -1},
			"cannot be set":         {URLs: one, Headers: map[string]string{"Range": "bytes=0-"}},
			"invalid name or value": {URLs: one, Headers: map[string]string{"a": "b\r\nc: d"}},
		} {
			if _, err := b.start(q); !strings.Contains(fmt.Sprint(err), want) {
				b.t.Errorf("%v, want %s", err, want)
			}
		}
	})
}

func FuzzLists(f *testing.F) {
	f.Add(sitemapIndex("/a b", "//b.test/?ü"))
	f.Add("#EXTM3U\n#EXT-X-MAP:URI=\"../x\"\ny")
	f.Fuzz(func(t *testing.T, text string) {
		// The node that fetches a URL must see the host that was checked.
		found := func(e entry) {
			if r, err := parseURL("https://a.test/list", e.url); err == nil {
				if again, err := parseURL("", r.Scheme+"://"+r.Host+r.Target); err == nil && again.Host != r.Host {
					t.Errorf("%q has the hosts %q and %q", e.url, r.Host, again.Host)
				}
			}
		}
		parseSitemap(text, found)
		parsePlaylist(text, found)
	})
}

// A preload must not store one user's page in the shared cache.
func TestCopiedFieldsAreRemoved(t *testing.T) {
	p := New(Config{WithoutToken: strings.Clone, Match: func(string, string) (*route.Route, error) {
		return &route.Route{Origin: "o", ForwardAuthHeaders: []string{"remote-user"}}, nil
	}})
	r, err := p.newRequest(task{"https://a.test/", []message.Field{{Name: "remote-user"}, {Name: "remote_user"}, {Name: "accept"}}})
	if err != nil || len(r.Fields) != 1 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestFailuresHidePasswords(t *testing.T) {
	withFixture(t, func(b *fixture) {
		b.resultFor = func(string) cache.Preloaded {
			return cache.Preloaded{Failure: "redirects to https://user:secret@b.test/"}
		}
		b.listBodies = map[string]string{"/list": "<urlset><url><loc>https://a.test/film</loc></url><url><loc>https://user:secret@a.test/</loc></url></urlset>"}
		got := b.runJob(Request{Sitemaps: []string{"https://a.test/list"}}).Failures
		if text := fmt.Sprint(got); strings.Contains(text, "secret") || strings.Count(text, "https://***@") != 2 {
			t.Errorf("the failures are %s, want two masked URLs", text)
		}
	})
}

func TestFailuresHideSignedRedirects(t *testing.T) {
	withFixture(t, func(b *fixture) {
		b.resultFor = func(string) cache.Preloaded {
			return cache.Preloaded{Failure: "redirects to /t/4000000000/1/secret/a/b"}
		}
		b.listBodies = map[string]string{"/list": "->https://bucket.test/list?X-Amz-Signature=secret"}
		got := b.runJob(Request{URLs: []string{"https://a.test/film"}, Sitemaps: []string{"https://a.test/list"}}).Failures
		var reasons []string
		for _, f := range got {
			reasons = append(reasons, f.Reason)
		}
		for _, want := range []string{"redirects to https://bucket.test/list?***: this host is not served here", "redirects to /t/4000000000/1/***/a/b"} {
			if !slices.Contains(reasons, want) {
				t.Errorf("the reasons are %q, want %q among them", reasons, want)
			}
		}
	})
}
