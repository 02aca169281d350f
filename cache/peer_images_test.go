package cache

// Copies of images between two caches. node.TestPoPConvertsEachCopyOnce has whole nodes.

import (
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/images"
	"edgecdn/cache/purged"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// imagePair is a cache, and the owner of its images. Each has an origin of its own.
type imagePair struct {
	imageFixture
	owner    imageFixture
	requests int
	// inTransit may change a request before it arrives, and received its response.
	inTransit func(*ImageCopyRequest)
	received  func(*ImageCopy)
}

func newImagePair(t *testing.T, disk bool) *imagePair {
	host := hostWithImages(usualImages)
	p := &imagePair{
		imageFixture: newImageFixture(t, host, disk), owner: newImageFixture(t, host, disk),
		inTransit: func(*ImageCopyRequest) {}, received: func(*ImageCopy) {},
	}
	p.cache.copies.images.owners = p
	return p
}

func (*imagePair) ImageOwner(string, uint64) string { return "owner" }

func (p *imagePair) FetchImageCopy(ctx context.Context, _ string, q *ImageCopyRequest) (*ImageCopy, error) {
	p.requests++
	text, _ := json.Marshal(q)
	var arrived ImageCopyRequest
	if err := json.Unmarshal(text, &arrived); err != nil {
		return nil, err
	}
	p.inTransit(&arrived)
	copied, err := p.owner.cache.OpenImageCopy(ctx, &arrived)
	if err == nil {
		p.received(copied)
	}
	return copied, err
}

func (p *imagePair) wantJobs(own, owners int) {
	p.t.Helper()
	if p.jobs != own || p.owner.jobs != owners {
		p.t.Errorf("the node has converted %d times and the owner %d, want %d and %d", p.jobs, p.owner.jobs, own, owners)
	}
}

const narrowImage, narrowCopy = "/a.jpg?w=320", "img-webp-320-q80 of v1"

func TestCopyComesFromTheOwner(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		p := newImagePair(t, disk)
		p.owner.send("/a.jpg")
		p.want("v1", narrowImage, acceptsWebP)
		p.want(narrowCopy, narrowImage, acceptsWebP)
		p.owner.want(narrowCopy, narrowImage, acceptsWebP)
		p.wantJobs(0, 1)
		if stats := p.cache.ImageStats(); stats.Received.Load() != 1 || stats.NotReceived.Load() != 0 {
			t.Errorf("%d copies count as received and %d as not", stats.Received.Load(), stats.NotReceived.Load())
		}
	})
}

func TestNodeConvertsWhatTheOwnerCannotSupply(t *testing.T) {
	replaceBody := func(body string, length int64) func(*imagePair) {
		return func(p *imagePair) {
			p.received = func(c *ImageCopy) {
				_ = c.Body.Close()
				*c = ImageCopy{Body: io.NopCloser(strings.NewReader(body)), Length: length}
			}
		}
	}
	editRecipe := func(edit func(*route.Recipe)) func(*imagePair) {
		return func(p *imagePair) { p.inTransit = func(q *ImageCopyRequest) { edit(q.Recipe) } }
	}
	for name, c := range map[string]struct {
		prepare    func(*imagePair)
		ownersJobs int
	}{
		"other bytes with the same ETag and size": {func(p *imagePair) {
			p.owner.purge(purged.Purge{Kind: purged.Everything})
			p.owner.offer("v2", "ETag", `"v1"`)
			p.owner.send("/a.jpg")
		}, 0},
		"purged original": {func(p *imagePair) { p.owner.purge(purged.Purge{Kind: purged.Everything}) }, 0},
		"owner without images": {func(p *imagePair) {
			p.owner.purge(purged.Purge{Kind: purged.Everything})
			_ = p.owner.applyHostConfig(route.Host{})
			p.owner.send("/a.jpg")
		}, 0},
		"restarting owner":          {func(p *imagePair) { p.owner.cache.retired.Store(true) }, 0},
		"recipe of a later release": {editRecipe(func(r *route.Recipe) { r.Name += "-sharp" }), 0},
		"recipe out of range":       {editRecipe(func(r *route.Recipe) { r.Name, r.Quality = "img-webp-320-q0", 0 }), 0},
		"failed conversion":         {func(p *imagePair) { p.owner.err = images.ErrLowMemory }, 1},
		"too large for the owner":   {func(p *imagePair) { p.owner.err = images.TooLarge }, 1},
		"too slow on the owner":     {func(p *imagePair) { p.owner.err = images.TooSlow }, 1},
		"truncated copy":            {replaceBody("img", 22), 1},
		"copy of unknown length":    {replaceBody("img", -1), 1},
		"empty copy":                {replaceBody("", 0), 1},
		"copy above the original":   {replaceBody(strings.Repeat("x", 3000), 3000), 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newImagePair(t, false)
				p.owner.send("/a.jpg")
				c.prepare(p)
				fetches := p.owner.origin.requests
				p.want("v1", narrowImage, acceptsWebP)
				p.want(narrowCopy, narrowImage, acceptsWebP)
				p.wantJobs(1, c.ownersJobs)
				if missed := p.cache.ImageStats().NotReceived.Load(); missed != 1 || p.owner.origin.requests != fetches {
					t.Errorf("%d copies were not received, want 1, and no fetch by the owner", missed)
				}
			})
		})
	}
}

func TestOwnersVerdictIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newImagePair(t, false)
		p.owner.err = images.Animated
		p.owner.send("/a.jpg")
		p.want("v1", narrowImage, acceptsWebP)
		time.Sleep(time.Minute)
		p.want("v1", narrowImage, acceptsWebP)
		p.wantExplained("because it is animated", narrowImage)
		p.wantJobs(0, 1)
	})
}

func TestPurgeDuringTheTransferOfACopy(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		p := newImagePair(t, disk)
		p.owner.send("/a.jpg")
		arrives := make(chan struct{})
		p.received = func(*ImageCopy) { <-arrives }
		p.want("v1", narrowImage, acceptsWebP)
		p.purge(purged.Purge{Kind: purged.Everything})
		p.offer("v2", "ETag", `"v1"`)
		p.want("v2", "/a.jpg")
		close(arrives)
		synctest.Wait()
		p.want("v2", narrowImage, acceptsWebP)
		p.want("img-webp-320-q80 of v2", narrowImage, acceptsWebP)
	})
}

func TestOwnerIsNotAskedForSomeImages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newImagePair(t, false)
		login := message.Field{"authorization", "Bearer secret"}
		p.offer("v1", "Cache-Control", "public, max-age=600", "Vary", "Authorization")
		p.send(narrowImage, acceptsWebP, login)
		p.want(narrowCopy, narrowImage, acceptsWebP, login)
		p.offer("v1", "Cache-Control", "private")
		for range 2 {
			p.want("v1", "/private.jpg?w=320", acceptsWebP)
		}
		if p.requests != 0 {
			t.Errorf("the owner was asked %d times", p.requests)
		}
	})
}

func TestCopyOfAPublishedImageComesFromTheOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newImagePair(t, false)
		host := hostWithImages(usualImages)
		host.Names, host.Origin = []string{"*"}, route.Published
		table, err := route.NewTable([]route.Host{host})
		if err != nil {
			t.Fatal(err)
		}
		table.SetVersions(func(*route.Route) func(string) string { return func(string) string { return "1" } })
		p.routes, p.owner.routes = table, table
		p.owner.send("/a.jpg")
		p.want("v1", narrowImage, acceptsWebP)
		p.want(narrowCopy, narrowImage, acceptsWebP)
		p.owner.want(narrowCopy, narrowImage, acceptsWebP)
		p.wantJobs(0, 1)
	})
}
