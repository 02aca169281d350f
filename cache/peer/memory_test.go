package peer

import (
	"io"
	"net/http"
	"testing"

	"edgecdn/internal/machine"
)

func TestServedRequestIsPaidForByItsOrigin(t *testing.T) {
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
	if got := owner.memory.Promised("o"); got != servedRequestPrice.Bytes {
		t.Errorf("the owner has promised %d bytes, want %d", got, servedRequestPrice.Bytes)
	}
	close(release)
	eventually(t, "the promise ends", func() bool { return owner.memory.Promised("o") == 0 })
}

func TestOriginBeyondTheOwnersShareIsFetchedDirectly(t *testing.T) {
	s, requester, owner := startOwnerAndRequester(t, "", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=60")
		io.WriteString(w, "page")
	})
	owner.memory.Measure(machine.Headroom{})
	requester.expectBody("page")
	requester.expectResults("busy=1")
	s.expectFetches(1)
	if refused := owner.peers.stats.MemoryRefused.Load(); refused != 1 {
		t.Errorf("the owner counts %d refusals, want 1", refused)
	}
}
