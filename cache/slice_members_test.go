package cache

import (
	"bytes"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
)

var memberCookie = message.Field{"cookie", "session=alice"}

// withHeader adds a header to an origin's responses.
func withHeader(respond func(*http.Request) (*http.Response, error), name, value string) func(*http.Request) (*http.Response, error) {
	return func(r *http.Request) (*http.Response, error) {
		resp, err := respond(r)
		resp.Header.Add(name, value)
		return resp, err
	}
}

// The origin is so slow that both downloads have begun when it responds personally to the member's fetch.
func TestMemberCompletesAPartlyStoredBody(t *testing.T) {
	const size = 3 * sliceBytes
	for name, c := range map[string]struct {
		credential          message.Field
		etag, header, value string
	}{
		"another version":  {memberCookie, `"alice"`, "Cache-Control", "private"},
		"the same version": {memberCookie, `"v1"`, "Cache-Control", "private"},
		"no version":       {memberCookie, "", "Cache-Control", "no-store"},
		"a renewed cookie": {memberCookie, `"v1"`, "Set-Cookie", "session=new"},
		"their own copy":   {memberCookie, `"v1"`, "Vary", "Cookie"},
		"a token":          {message.Field{"authorization", "Bearer alice"}, `"alice"`, "Cache-Control", "private"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, public := newRangeFixture(t, size, false)
				public.cacheControl = "public, max-age=60"
				b.getRange("bytes=0-0")
				personal := &rangeOrigin{size: size, etag: c.etag, seed: 1}
				b.setOrigin(func(r *http.Request) (*http.Response, error) {
					if time.Sleep(2 * missingSliceCheckTimeout); r.Header.Get(c.credential.Name) == "" {
						return public.respond(r)
					}
					return withHeader(personal.respond, c.header, c.value)(r)
				})
				var clients sync.WaitGroup
				member := b.startGet(&clients, new(recorder), "/video", c.credential)
				guest := b.startGet(&clients, new(recorder), "/video")
				clients.Wait()
				for who, w := range map[string]*recorder{"member": member, "guest": guest, "next guest": b.getRange("bytes=0-")} {
					if w.aborted || !bytes.Equal(w.body.Bytes(), public.bytes(0, size)) || w.sentHeader.Get("Set-Cookie") != "" {
						t.Errorf("the %s got %d bytes with %v, want the whole public body", who, w.body.Len(), w.sentHeader)
					}
				}
				if len(personal.requestedRanges) != 1 || len(public.requestedRanges) != 2 {
					t.Errorf("the origin got %q from the member and %q from guests, want one and two requests", personal.requestedRanges, public.requestedRanges)
				}
			})
		})
	}
}

// The stored body varies by Cookie, so a guest cannot supply the slice. It must not take the key's own copy either.
func TestSliceThatVariesByAFurtherCredentialIsNotStored(t *testing.T) {
	const size = 3 * sliceBytes
	synctest.Test(t, func(t *testing.T) {
		b, public := newRangeFixture(t, size, false)
		public.cacheControl = "public, max-age=60"
		personal := &rangeOrigin{size: size, etag: public.etag, seed: 1}
		b.setOrigin(func(r *http.Request) (*http.Response, error) {
			if r.Header.Get("X-Api-Key") == "" {
				return withHeader(public.respond, "Vary", "Cookie")(r)
			}
			return withHeader(personal.respond, "Vary", "Cookie, X-API-Key")(r)
		})
		b.getRange("bytes=0-0")
		lastSlice := message.Field{"range", "bytes=3000000-3000009"}
		member := b.do(t.Context(), b.request("GET", "/video", message.Field{"x-api-key", "alice"}, lastSlice))
		if !bytes.Equal(member.body.Bytes(), personal.bytes(3000000, 10)) {
			t.Errorf("the member got %d %q, want the member's bytes", member.status, member.body.Bytes())
		}
		synctest.Wait()
		guest := b.getRange(lastSlice.Value)
		if !bytes.Equal(guest.body.Bytes(), public.bytes(3000000, 10)) {
			t.Errorf("a guest got %d %q, want the public bytes", guest.status, guest.body.Bytes())
		}
	})
}

// If a guest cannot supply the slice, the member's request is proxied, the other slices stay, and guests pause.
func TestSliceThatOnlyMembersGet(t *testing.T) {
	for name, c := range map[string]struct {
		vary, toGuests string
		guests         int32
	}{
		"refusal":         {"", "403\n\n", 1},
		"error":           {"", "500\n\n", 2 * rangeAttemptsMax},
		"login page":      {"", "200\nCache-Control: no-store\n\nlog in", 1},
		"another variant": {"Cookie", "403\n\n", 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, o := newRangeFixture(t, 3*sliceBytes, false)
				var guests atomic.Int32
				b.setOrigin(func(r *http.Request) (*http.Response, error) {
					if r.Header.Get("Cookie") != "" {
						return withHeader(withHeader(o.respond, "Content-Type", "video/mp4"), "Vary", c.vary)(r)
					}
					guests.Add(1)
					return scriptedResponse([]byte(c.toGuests))(r)
				})
				get := func(part string) *recorder {
					defer synctest.Wait()
					return b.do(t.Context(), b.request("GET", "/video", memberCookie, message.Field{"range", part}))
				}
				o.cacheControl = "public, max-age=600"
				get("bytes=0-0")
				if o.cacheControl = "private"; c.vary == "" {
					o.etag = `"alice"`
				}
				for range 4 {
					if w := get("bytes=2000000-2000009"); !bytes.Equal(w.body.Bytes(), o.bytes(2000000, 10)) {
						t.Errorf("the member got %d %q, want the range", w.status, w.body.Bytes())
					}
					time.Sleep(guestInterval / 2)
				}
				if dropped := b.cache.stats.SlicesVoid.Load(); guests.Load() != c.guests || dropped != 0 {
					t.Errorf("%d guest fetches and %d dropped manifests, want %d and 0", guests.Load(), dropped, c.guests)
				}
			})
		})
	}
}

// Each fetch ends within the wait for the first missing slice, but the member's and the guest's together do not.
func TestHeaderWaitsForTheGuestsSlice(t *testing.T) {
	const size = 3 * sliceBytes
	for name, c := range map[string]struct {
		etag, firstToGuests string
		wantPublic          bool
	}{
		"changed file": {`"v2"`, "", false},
		"refusal":      {`"v1"`, "403\n\n", false},
		"not found":    {`"v1"`, "404\n\n", false},
		"busy once":    {`"v1"`, "429\n\n", true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, public := newRangeFixture(t, size, false)
				b.getRange("bytes=0-0")
				public.etag = c.etag
				personal := &rangeOrigin{size: size, etag: `"alice"`, seed: 1, cacheControl: "private"}
				var guests atomic.Int32
				b.setOrigin(func(r *http.Request) (*http.Response, error) {
					switch time.Sleep(missingSliceCheckTimeout * 7 / 10); {
					case r.Header.Get("Cookie") != "":
						return personal.respond(r)
					case guests.Add(1) == 1 && c.firstToGuests != "":
						return scriptedResponse([]byte(c.firstToGuests))(r)
					}
					return public.respond(r)
				})
				want := personal
				if c.wantPublic {
					want = public
				}
				if w := b.do(t.Context(), b.request("GET", "/video", memberCookie)); w.aborted || !bytes.Equal(w.body.Bytes(), want.bytes(0, size)) {
					t.Errorf("the member got %d bytes with %v, want the whole body of %s", w.body.Len(), w.sentHeader, want.etag)
				}
			})
		})
	}
}
