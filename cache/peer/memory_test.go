package peer

import (
	"io"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"edgecdn/internal/share"
)

func TestTransferCountsTowardItsOriginOnBothNodes(t *testing.T) {
	release := make(chan struct{})
	_, requester, owner := startOwnerAndRequester(t, "", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=60")
		io.WriteString(w, "start ")
		w.(http.Flusher).Flush()
		<-release
		io.WriteString(w, "end")
	})
	resp := requester.sendRequest("GET", path)
	defer resp.Body.Close()
	origin := share.Holder[string]{Group: "o"}
	if got, want := owner.counts.Held(), map[share.Holder[string]]int{origin: servedRequestBytes}; !maps.Equal(got, want) {
		t.Errorf("the owner counts %v, want %v", got, want)
	}
	for _, n := range []*testNode{requester, owner} {
		s := n.counts.Sockets()[0]
		if holder := s.Holder.Load(); holder == nil || *holder != origin || !s.IsInUse.Load() || s.Moved.Load() == 0 {
			t.Errorf("%s counts its socket toward %v, want a transfer of %v that has moved data", n.name, holder, origin)
		}
	}
	close(release)
	eventually(t, "the owner's counts end", func() bool { return len(owner.counts.Held()) == 0 && !owner.counts.Sockets()[0].IsInUse.Load() })
}

func TestOriginBeyondTheOwnersShareIsFetchedDirectly(t *testing.T) {
	s, requester, owner := startOwnerAndRequester(t, "", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=60")
		io.WriteString(w, "page")
	})
	owner.counts.IsFull.Store(true)
	requester.expectBody("page")
	requester.expectResults("busy=1")
	s.expectFetches(1)
	if refused := owner.peers.stats.MemoryRefused.Load(); refused != 1 {
		t.Errorf("the owner counts %d refusals, want 1", refused)
	}
}

// The rest comes from the origin, and the owner is still asked for other URLs.
func TestTransferThatOutgrowsAShareIsResumed(t *testing.T) {
	body := strings.Repeat("0123456789", 10_000)
	for _, side := range []string{"requester", "owner"} {
		t.Run(side, func(t *testing.T) {
			_, requester, owner := startOwnerAndRequester(t, "", func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Cache-Control", "max-age=60")
				w.Header().Set("ETag", `"1"`)
				if r.Header.Get("Range") != "" && r.Header.Get("If-Range") != "" {
					http.ServeContent(w, r, "", time.Time{}, strings.NewReader(body))
					return
				}
				w.Header().Set("Accept-Ranges", "bytes")
				w.Header().Set("Content-Length", strconv.Itoa(len(body)))
				io.WriteString(w, body[:len(body)/2])
				w.(http.Flusher).Flush()
				<-t.Context().Done()
			})
			resp := requester.sendRequest("GET", path)
			defer resp.Body.Close()
			map[string]*testNode{"requester": requester, "owner": owner}[side].counts.Sockets()[0].Abort()
			if got, err := io.ReadAll(resp.Body); err != nil || string(got) != body {
				t.Errorf("got %d bytes and %v, want the whole body", len(got), err)
			}
			if failures := requester.peers.memberSnapshot.Load().members[owner.name].consecutiveFailures.Load(); failures != 0 {
				t.Errorf("the owner has %d failures, want none", failures)
			}
		})
	}
}
