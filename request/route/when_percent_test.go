package route

import (
	"net/http"
	"net/netip"
	"testing"
)

// The positions were computed with another program. They must never change.
func TestClientPositionsArePinned(t *testing.T) {
	for text, want := range map[string]int{
		"0.0.0.0":         11,
		"8.8.8.8":         75,
		"127.0.0.1":       44,
		"192.0.2.1":       23,
		"192.0.2.2":       17,
		"193.99.144.80":   88,
		"203.0.113.255":   89,
		"::1":             69,
		"2001:db8::1":     93,
		"2001:db8:0:1::1": 26,
	} {
		client := netip.MustParseAddr(text)
		same := client.As16() // the mapped form of an IPv4 address
		if client.Is6() {
			same[8]++
		}
		for _, client := range []netip.Addr{client, netip.AddrFrom16(same)} {
			if got := clientPosition(client); got != want {
				t.Errorf("%v has the position %d, want %d", client, got, want)
			}
		}
	}
}

func TestPercentMatchesItsShareAndOnlyGrows(t *testing.T) {
	const clients = 20_000
	five := compileWhen(&When{Percent: new(5)}, nil)
	quarter := compileWhen(&When{Percent: new(25)}, nil)
	for name, address := range map[string]func(i uint32) netip.Addr{
		"IPv4": func(i uint32) netip.Addr {
			i *= 1 << 32 / clients
			return netip.AddrFrom4([4]byte{byte(i >> 24), byte(i >> 16), byte(i >> 8), byte(i)})
		},
		"one /16": func(i uint32) netip.Addr { return netip.AddrFrom4([4]byte{10, 7, byte(i >> 8), byte(i)}) },
		"one /32": func(i uint32) netip.Addr {
			return netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 6: byte(i >> 8), 7: byte(i)})
		},
	} {
		matching := 0
		for i := range uint32(clients) {
			r := &Request{Client: address(i)}
			if !five.matches("/", r) {
				continue
			}
			matching++
			if !quarter.matches("/", r) {
				t.Errorf("%v is among 5 %%, but not among 25 %%", r.Client)
			}
		}
		if matching < clients*4/100 || matching > clients*6/100 {
			t.Errorf("%s: %d of %d clients match, want 4 to 6 %%", name, matching, clients)
		}
	}
}

func TestPercentAllocatesNothing(t *testing.T) {
	w, r := compileWhen(&When{Percent: new(5)}, nil), get("/")
	if n := testing.AllocsPerRun(10, func() { w.matches("/", r) }); n != 0 {
		t.Errorf("got %v allocations", n)
	}
}

func TestRedirectForAShareIsTemporaryAndPersonal(t *testing.T) {
	for _, when := range []When{{Percent: new(5)}, {Not: Conditions{Percent: new(5)}}} {
		got := compileRedirect(&Redirect{When: when, To: "/new"}, nil)
		if got.status != http.StatusTemporaryRedirect || !got.dependsOnVisitor {
			t.Errorf("%s: status %d, personal: %v", when.text(), got.status, got.dependsOnVisitor)
		}
	}
}
