package stream

import (
	"slices"
	"testing"
	"time"
)

func TestOneClientReachesTheStandby(t *testing.T) {
	for _, spread := range []string{spreadSession, spreadPacket} {
		client, primary, standby := newPeer(t), newPeer(t), newPeer(t)
		f := start(t, Config{UDP: anyPort, Endpoints: primaryAndStandby(primary.address, standby.address), Answers: new(1), Spread: spread})
		client.send(f.UDP[0], "lost")
		primary.expect("lost")
		f.expire(5*time.Second, endReplyTimeout)
		client.send(f.UDP[0], "again")
		standby.expect("again")

		other := peerAt(t, "127.0.0.2:0") // the first client's failure does not affect this one
		other.send(f.UDP[0], "query")
		primary.send(primary.expect("query"), "reply")
		other.expect("reply")
		newPeer(t).send(f.UDP[0], "back")
		primary.expect("back")
	}
}

func TestRemovedEndpointKeepsSessionsWhileItReplies(t *testing.T) {
	client, old, next := newPeer(t), newPeer(t), newPeer(t)
	f := start(t, Config{UDP: anyPort, Endpoints: endpoints(old.address)})
	client.send(f.UDP[0], "1")
	session := old.expect("1")
	f.reload(Config{UDP: anyPort, Endpoints: endpoints(next.address)})
	old.send(session, "2")
	client.expect("2")
	client.send(f.UDP[0], "ack")
	old.expect("ack")
	f.sweep(time.Now().Add(30 * time.Second))
	<-time.After(continuedSendingGap)
	client.send(f.UDP[0], "3")
	old.expect("3")
	f.expire(5*time.Second, endDrain)
	client.send(f.UDP[0], "4")
	next.expect("4")
}

func TestOneWaySessionLeavesRemovedEndpoint(t *testing.T) {
	client, old, next := newPeer(t), newPeer(t), newPeer(t)
	f := start(t, Config{UDP: anyPort, Endpoints: endpoints(old.address), Answers: new(0)})
	client.send(f.UDP[0], "1")
	old.expect("1")
	f.reload(Config{UDP: anyPort, Endpoints: endpoints(next.address), Answers: new(0)})
	client.send(f.UDP[0], "2")
	next.expect("2")
}

func TestStateNamesTheLimitReached(t *testing.T) {
	f := start(t, Config{UDP: anyPort, Endpoints: endpoints(newPeer(t).address), Limits: Limits{SessionsPerAddress: 1}})
	newPeer(t).send(f.UDP[0], "1")
	newPeer(t).send(f.UDP[0], "2")
	waitForCount(t, &f.Stats.Refused[refusedAddress], 1)
	if got := f.States()[0].LimitsReached; !slices.Equal(got, []string{"sessions_per_address"}) {
		t.Errorf("limits reached: %q", got)
	}
}

func TestHandlesHostDoesNotAllocate(t *testing.T) {
	cfg := Config{Names: []string{"*.db.example.com"}, Endpoints: endpoints(startGreetingServer(t, "db"))}
	f := start(t, cfg)
	must(0, f.Apply(map[string]Config{"s": cfg}, []string{"*.example.com", "www.db.example.com"}))
	for host, want := range map[string]bool{"a.b.db.example.com:8443": true, "www.db.example.com": false, "db.example.com": false, "[::1]": false} {
		var got bool
		if n := testing.AllocsPerRun(100, func() { got = f.HandlesHost(host) }); n != 0 || got != want {
			t.Errorf("%s: %v with %v allocations", host, got, n)
		}
	}
}
