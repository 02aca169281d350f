package guest

import (
	"fmt"
	"sync/atomic"
	"testing"

	"edgecdn/request/message"
)

func TestWaitingTrialsAreLimited(t *testing.T) {
	trials := Trials[int]{Refused: new(atomic.Uint64)}
	const requests = 1 + waitingTrialsPerVisitorMax + 1
	for folder := range 20 {
		for range requests {
			trials.Begin(&message.Request{Target: fmt.Sprintf("/%d/a", folder)}, 0, 1)
		}
		if want := min((folder+1)*waitingTrialsPerVisitorMax, waitingTrialsMax); trials.mu.waiting != want {
			t.Fatalf("%d trials wait after %d folders, want %d", trials.mu.waiting, folder+1, want)
		}
	}
	if got, want := trials.Refused.Load(), uint64(20*(requests-1)-waitingTrialsMax); got != want {
		t.Errorf("%d refusals are counted, want %d", got, want)
	}
}
