package peer

import (
	"net/http"
	"strconv"
	"testing"

	"edgecdn/cache"
	"edgecdn/request/message"
)

func TestFailedGuestFetchBlamesNeitherOwnerNorOrigin(t *testing.T) {
	for name, fail := range map[string]http.HandlerFunc{
		"503": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Del("Cache-Control")
			w.WriteHeader(http.StatusServiceUnavailable)
		},
		"reset": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		t.Run(name, func(t *testing.T) {
			s, requester, owner := startOwnerAndRequester(t, "", fail)
			for i := range failuresMax {
				guest := requester.request("GET", "/"+strconv.Itoa(i), nil)
				guest.GuestFetch = true
				guest.FollowsSuccess = true
				q := &cache.PeerRequest{Request: *guest, Level: message.LevelSite, Key: cache.ShareKey(guest)}
				resp, retry, err := requester.peers.Fetch(t.Context(), owner.name, q, nil, func() {})
				if err == nil {
					resp.Message.Body.Close()
				}
				if retry != cache.RetryNever {
					t.Errorf("the requester may repeat the fetch at the origin: %v", err)
				}
			}
			s.expectFetches(failuresMax)
			if suspended := requester.peers.Suspended("o"); len(suspended) > 0 {
				t.Errorf("%v are suspended", suspended)
			}
			if owner.peers.ownOriginHealth.forOrigin("o").inOutage() {
				t.Error("the owner takes the origin to be down")
			}
		})
	}
}
