package peer

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"edgecdn/cache"
	"edgecdn/cluster"
	"edgecdn/internal/share"
	"edgecdn/request/route"
)

func TestOneHostLeavesSlotsForCopiesOfImages(t *testing.T) {
	_, requester, owner := startOwnerAndRequester(t, "", func(http.ResponseWriter, *http.Request) {})
	refusal := func(host string) string {
		recipe := &route.Recipe{Name: "img-webp-0-q80", WebP: true, Quality: 80}
		q := &cache.ImageCopyRequest{Host: host, Key: []byte("http://a.test/a.jpg"), Recipe: recipe}
		_, err := requester.peers.FetchImageCopy(t.Context(), owner.name, q)
		status, ok := errors.AsType[*cluster.StatusError](err)
		if !ok || status.Status != http.StatusConflict {
			t.Fatalf("got %v, want a refusal", err)
		}
		return status.Message
	}
	for owner.peers.inboundImageCopies.take("crawled.test", inboundImageCopiesMax) == share.Allowed {
	}
	for host, want := range map[string]string{"crawled.test": "too many", "other.test": "not stored"} {
		if got := refusal(host); !strings.Contains(got, want) {
			t.Errorf("%s is refused with %q, want %q in that", host, got, want)
		}
	}
	if refused := owner.peers.stats.ImageCopiesRefused.Load(); refused != 1 {
		t.Errorf("%d refusals are counted, want 1", refused)
	}
	requester.expectBody("")
	requester.expectResults("miss=1")
}
