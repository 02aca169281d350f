package preload

import (
	"fmt"
	"testing"

	"edgecdn/cache"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// convertImagesBelow makes the fixture's host convert the images of one route.
func (b *fixture) convertImagesBelow(path string) {
	images := route.Policy{Cache: route.Cache{Images: &route.Images{Widths: []int{320}}}}
	table, err := route.NewTable([]route.Host{{
		Names: []string{"a.test"}, Origin: "o",
		Routes: []route.Path{{Path: path, Policy: images}},
	}})
	if err != nil {
		b.t.Fatal(err)
	}
	b.cfg.Match = table.Match
}

func TestEveryNodeConvertsAnImage(t *testing.T) {
	withFixture(t, func(b *fixture) {
		b.convertImagesBelow("/photos/*")
		b.cfg.Nodes = func() []Node { return []Node{{Name: "a", Site: "fra", Serving: true, SharesCache: true}} }
		b.cfg.Owner = func(string, *message.Request) string { return "a node that is not serving" }
		b.resultFor = func(string) cache.Preloaded {
			return cache.Preloaded{ImageCopies: cache.ImageCopies{Stored: 2, Missing: 1}}
		}
		urls := []string{"https://a.test/photos/a.jpg", "https://a.test/photos/b.png", "https://a.test/c.jpg"}
		got := b.runJob(Request{URLs: urls}).Sites[0]
		if got.Stored != 2 || got.Failed != 1 || got.ImageCopies != (cache.ImageCopies{Stored: 4, Missing: 2}) {
			t.Errorf("got %+v, want the two images and their copies on a node that does not own them", got)
		}
	})
}

func TestOwnerPreloadsAnImageFirst(t *testing.T) {
	withFixture(t, func(b *fixture) {
		b.convertImagesBelow("/photos/*")
		b.cfg.Nodes = func() (nodes []Node) {
			for _, name := range []string{"a", "b", "c"} {
				nodes = append(nodes, Node{Name: name, Site: "fra", Serving: true, SharesCache: true})
			}
			return nodes
		}
		b.cfg.Owner = func(string, *message.Request) string { return "c" }
		r, _ := b.newRequest(task{URL: "https://a.test/photos/a.jpg"})
		run := &siteRun{Job: &Job{preloader: b.Preloader}, site: &Site{Name: "fra"}}
		if got := fmt.Sprint(run.nodesFor(r)); got != "[c b a]" {
			t.Errorf("got %s, want all nodes, with c first", got)
		}
	})
}

func TestImagesAreRequestedAsBrowsersDo(t *testing.T) {
	withFixture(t, func(b *fixture) {
		b.convertImagesBelow("/photos/*")
		for _, c := range []struct{ path, given, want string }{
			{"/photos/a.jpg", acceptDefault, route.PageImageAccept},
			{"/photos/a.jpg", "image/png", "image/png"},
			{"/photos/a.css", acceptDefault, acceptDefault},
			{"/a.jpg", acceptDefault, acceptDefault},
		} {
			r, _ := b.newRequest(task{"https://a.test" + c.path, []message.Field{{"accept", c.given}}})
			if got, _ := r.Field("accept"); got != c.want {
				t.Errorf("%+v: got %q", c, got)
			}
		}
	})
}

func TestPublishPreloadsOnlyConvertedImages(t *testing.T) {
	withFixture(t, func(b *fixture) {
		b.convertImagesBelow("/photos/*")
		others := []string{"index.html", "logo.png", "photos/a.css"}
		if job, err := b.StartImages("a.test", others, "ci"); job != nil || err != nil {
			t.Fatalf("got %v, %v, want no job", job, err)
		}
		job, err := b.StartImages("a.test", append(others, "photos/50% #1?.jpg"), "ci")
		if err != nil {
			t.Fatal(err)
		}
		<-job.Done()
		if want := "/photos/50%25%20%231%3F.jpg"; len(b.loadedTargets) != 1 || b.loadedTargets[0] != want {
			t.Errorf("loaded %q, want %s", b.loadedTargets, want)
		}
	})
}

func TestPublishesLeaveSlotsForOtherPreloads(t *testing.T) {
	withFixture(t, func(b *fixture) {
		b.convertImagesBelow("/photos/*")
		converted := make(chan struct{})
		defer close(converted)
		b.resultFor = func(string) cache.Preloaded {
			<-converted
			return cache.Preloaded{}
		}
		for i := range runningJobsMax {
			_, err := b.StartImages("a.test", []string{"photos/a.jpg"}, "ci")
			if isRefused := err == errBusyForPublish; isRefused != (i >= publishJobsMax) {
				t.Errorf("publish %d: got %v", i, err)
			}
		}
		for i := range runningJobsMax {
			_, err := b.StartImages("a.test", []string{"photos/a.jpg"}, fmt.Sprint("site", i))
			if isRefused := err == errBusyForPublish; isRefused != (i >= jobsForOthers) {
				t.Errorf("publish of another token %d: got %v", i, err)
			}
		}
		if _, err := b.start(Request{URLs: []string{"https://a.test/"}}); err != nil {
			t.Errorf("an operator's preload: got %v, want it to start", err)
		}
	})
}
