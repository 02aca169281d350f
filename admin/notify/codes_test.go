package notify

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"
	"time"

	"edgecdn/admin/view"
	"edgecdn/cluster"
)

func TestNewTitleNotifiesNobodyAgain(t *testing.T) {
	const title = "origin web is down"
	const fact = `{"state":"began","code":"origin-down","subjects":["web"],"level":"critical","what":"` + title +
		`","kind":"origin NAME is down","nodes":["a"]}`
	key := fmt.Sprintf("%.16x", sha256.Sum256([]byte(title)))
	reworded := *view.OriginDown
	reworded.Title = "no endpoint of NAME works"
	for _, kind := range []*view.ProblemType{view.OriginDown, &reworded} {
		tell(t, func(s *story) {
			down := kind.Problem("", time.Time{}, "web")
			s.during(20*time.Second, down)
			expires := time.Now().Add(factTTL)
			if err := s.facts.Put(cluster.KindNotified, key, []byte(fact), expires); err != nil {
				t.Fatal(err)
			}
			s.during(time.Hour, down)
			s.want()
			s.during(2 * time.Minute)
			if len(s.received) != 1 || s.received[0].Code != "origin-down" ||
				!slices.Equal(s.received[0].Subjects, []string{"web"}) {
				t.Errorf("got %+v, want one message with the code and the subject", s.received)
			}
			s.want(down.What + " ended")
		})
	}
}
