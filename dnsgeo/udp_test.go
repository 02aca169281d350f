package dnsgeo

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// A cached query is answered before uncached ones that arrived earlier. Those are answered later if
// they fit in the backlog, and are otherwise dropped.
func TestCachedAnswersAreSentBeforeBacklog(t *testing.T) {
	cfg, _ := signedZone(t)
	cfg.ResponseLimits.Off = true
	r := newTestResponder(t, cfg, twoNodes())
	d, flood := connPair(t)
	client, err := net.Dial("udp", d.conn.LocalAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	f, waiting := newFastPath(r), &backlog{ring: make([]queuedQuery, 60)}
	send := func(c net.Conn, m *dns.Msg) {
		t.Helper()
		raw, err := m.Pack()
		if err == nil {
			_, err = c.Write(raw)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	cached := newQuery("www.example.com.", dns.TypeA)
	for range 2 { // fill the cache
		f.send(t, cached, "127.0.0.1")
	}
	const many, capacity, long = 100, 60, 3
	for i := range many {
		send(flood, newQuery(fmt.Sprintf("x%d.example.com.", i), dns.TypeA))
	}
	for range long { // long queries bypass the backlog
		m := newQuery("long.example.com.", dns.TypeA)
		m.SetEdns0(1232, false)
		m.IsEdns0().Option = append(m.IsEdns0().Option, &dns.EDNS0_PADDING{Padding: make([]byte, queuedBytesMax)})
		send(flood, m)
	}
	send(client, cached)
	for taken := 0; taken < many+long+1; {
		n, err := d.read() // rarely blocks: all queries have been sent
		if err != nil {
			t.Fatal(n, err)
		}
		r.serveBatch(d, n, f, waiting, time.Now())
		taken += n
	}
	// answered counts the answers on c. After want answers, it waits briefly for an extra one.
	answered := func(c net.Conn, want int) (n int) {
		for buf := make([]byte, 4096); n <= want; n++ {
			wait := udpTimeout
			if n == want {
				wait = 50 * time.Millisecond
			}
			if err := c.SetReadDeadline(time.Now().Add(wait)); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Read(buf); err != nil {
				return n
			}
		}
		return n
	}
	if waiting.n == 0 || answered(client, 1) != 1 {
		t.Fatalf("%d wait, and the one that is known is not answered", waiting.n)
	}
	for waiting.n > 0 {
		n, err := d.poll()
		if err != nil || n != 0 {
			t.Fatal(n, err)
		}
		r.serveBatch(d, n, f, waiting, time.Now())
	}
	lost := int(r.stats.Overrun.Load())
	if got := answered(flood, many+long-lost); got != many+long-lost || lost == 0 || lost > many-capacity {
		t.Errorf("%d of %d answered, %d lost", got, many+long, lost)
	}
}
