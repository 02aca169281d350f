package gate

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"edgecdn/request/message"
	"edgecdn/request/relay"
)

func TestHostStats(t *testing.T) {
	var s Stats
	a := s.hosts.get("a.test", 0)
	if s.hosts.get("a.test", 0) != a || s.hosts.get("a.test", 7) != a {
		t.Error("one host, two counters")
	}
	if b := s.hosts.get("b.test", 0); b == a || b.Name != "b.test" {
		t.Error("a reload gave one host's counters to another")
	}
	for i := range 2 * hostsMax {
		s.hosts.get(fmt.Sprint(i, ".test"), i)
	}
	if n := len(s.Hosts()); n != hostsMax+2 { // plus "" and "other"
		t.Errorf("%d hosts counted", n)
	}
	if h := s.hosts.get("late.test", 5); h.Name != "other" {
		t.Errorf("a host beyond the bound is counted as %q", h.Name)
	}
}

// A request whose client disconnects before the response has no status. It counts as a request, but not
// as a response.
func TestRequestWithoutStatusIsNotAResponse(t *testing.T) {
	var s Stats
	for _, status := range []int{0, 101, 200} {
		s.recordExchange(&Exchange{Request: message.Request{Proto: message.HTTP2}, Status: status}, 0)
	}
	var got [5]uint64
	for class := range got {
		got[class] = s.Status[message.HTTP2-1][class].Load()
	}
	if got != [5]uint64{1, 1} {
		t.Errorf("responses by class: %v", got)
	}
	if n := s.Hosts()[0].Requests[message.HTTP2-1][0].Load(); n != 3 {
		t.Errorf("%d requests", n)
	}
}

func TestRequestWithoutStatusIsLoggedAs499(t *testing.T) {
	d := testListener(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	x := serveRequest(t, d, new(fakeStream), message.HTTP2, "GET", nil)
	if line := loggedText(t, "json", x, nil); !strings.Contains(line, `"status":499,`) {
		t.Errorf("logged %s, want status 499", line)
	}
	if line := loggedText(t, "combined", x, nil); !strings.Contains(line, `" 499 - `) {
		t.Errorf("logged %s, want status 499", line)
	}
	x.End()
	if n := d.stats.hosts.get("*", 0).ClientErrors.Load(); n != 0 {
		t.Errorf("%d client errors are counted, want none", n)
	}
}

func TestLongLivedBytesCountOnceAsTheyAreWritten(t *testing.T) {
	type counts struct{ sent, host, relayed uint64 }
	for name, c := range map[string]struct {
		outcome     message.Outcome
		open, ended counts
	}{
		"a download":      {message.Outcome{}, counts{}, counts{10, 10, 0}},
		"a stream":        {message.Outcome{Lasting: relay.Events}, counts{10, 10, 10}, counts{10, 10, 10}},
		"a shared stream": {message.Outcome{Lasting: relay.Events, Collapsed: true}, counts{10, 10, 0}, counts{10, 10, 0}},
	} {
		d := testListener(t, func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, "first")
			io.WriteString(w, "again")
		})
		read := func() counts {
			s := &d.stats
			return counts{s.BytesSent[message.HTTP2-1].Load(), s.hosts.get("*", 0).Bytes.Load(), s.RelayedBytes()}
		}
		x := serveRequest(t, d, new(fakeStream), message.HTTP2, "GET", func(x *Exchange) { x.Request.Outcome = c.outcome })
		if got := read(); got != c.open {
			t.Errorf("%s that is open counts %+v, want %+v", name, got, c.open)
		}
		x.End()
		if got := read(); got != c.ended {
			t.Errorf("%s that has ended counts %+v, want %+v", name, got, c.ended)
		}
	}
}
