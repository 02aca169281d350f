package access

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"edgecdn/request/route"
)

// While wrong guesses fill the queue, further guesses are refused, but already verified passwords are
// still accepted.
func TestPasswordQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const right, wrong = "basic Ym9iOm90aGVy", "Basic Ym9iOm5v"
		a, p := New(), new(route.Passwords)
		if err := p.Add("bob", "$apr1$Ml9UQAla$L9VAsv5VdUVdClcybolb21"); err != nil {
			t.Fatal(err)
		}
		status := func(authorization string) int {
			return a.verifyPassword(t.Context(), p, authorization, netip.Addr{}).Status
		}
		for field, want := range map[string]int{right: 0, wrong: 401, "": 401, "Basic !": 401, "Bearer Ym9iOm90aGVy": 401,
			"Basic " + strings.Repeat("Ojo6", 128): 401, "Basic " + strings.Repeat("Ojo6", 129): 401} {
			if got := status(field); got != want {
				t.Errorf("%q: %d", field, got)
			}
		}
		a.hashQueue.freeSlots = 0
		waited := make(chan int)
		for range passwordQueueMax + 1 {
			go func() { waited <- status(wrong) }()
		}
		synctest.Wait()
		if refused := a.stats.PasswordQueue.Load(); refused != 1 || status(right) != 0 {
			t.Errorf("%d refused at once; a known user gets %d", refused, status(right))
		}
		for range passwordQueueMax + 1 {
			if got := <-waited; got != 503 {
				t.Errorf("after the wait: %d", got)
			}
		}
		if n := testing.AllocsPerRun(100, func() { a.checkPassword(p, right) }); n != 0 {
			t.Errorf("a known password allocates %v times", n)
		}
	})
}
