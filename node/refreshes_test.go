package node

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestFailingRefreshes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m refreshMonitor
		for _, step := range []struct {
			name, target    string
			seconds, status int
			isRefresh, want bool
		}{
			{"one broken path", "/feed?page=%d", 60, 500, true, false},
			{"a success", "/%d", 1, 304, true, false},
			{"a scanner", "/%d.php", 60, 500, false, false},
			{"a short deploy", "/%d", 8, 500, true, false},
			{"an outage", "/%d", 8, 500, true, true},
			{"a scanner in the outage", "/%d.php", 20, 404, false, true},
			{"a recovery", "/%d", 1, 200, false, false},
			{"another outage", "/%d", 20, 500, true, true},
			{"a deploy that ends on a quiet site", "/%d.php", 30, 404, false, false},
			{"a rare visitor, if the outage goes on", "/%d", 1, 500, true, true},
			{"no more refreshes", "/%d.php", 300, 404, false, false},
			{"another short deploy", "/%d", 8, 500, true, false},
		} {
			for i := range step.seconds {
				m.observe(&message.Request{Route: &route.Route{Origin: "web"}, Target: fmt.Sprintf(step.target, i)}, step.status, step.isRefresh)
				<-time.After(time.Second)
			}
			if got := m.problems("web"); (got != nil) != step.want || m.problems("other") != nil {
				t.Errorf("after %s: got %v, want a problem of web alone: %v", step.name, got, step.want)
			}
		}
	})
}
