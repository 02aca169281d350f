package cache

import (
	"bytes"
	"fmt"
	"testing"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/purged"
	"edgecdn/cache/store"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// newPurgeFixture returns a fixture with n responses of one host in memory, and a request for each.
// Each response has a path of five segments and is in eight groups.
func newPurgeFixture(tb testing.TB, n int) (*fixture, []*message.Request) {
	st, err := store.Open(store.Config{Prepare: Prepare, Memory: store.MemoryConfig{Bytes: 14 << 30}}, nil)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = st.Close() })
	table, err := route.NewTable([]route.Host{{Names: []string{"*"}, Policy: route.Policy{Origin: "o"}}})
	if err != nil {
		tb.Fatal(err)
	}
	b := &fixture{routes: table, cache: New(Config{Store: st, Match: table.Match})}
	requests := make([]*message.Request, n)
	for i := range requests {
		r := b.request("GET", fmt.Sprintf("/shop/%d/%d/%d/item-%d", i%10, i%100, i%1000, i), message.Field{"accept", "*/*"})
		requests[i] = r
		fields := []message.Field{{"cache-tag", fmt.Sprintf("a%d,b%d,c%d,d%d,e%d,f%d,g%d,item-%d", i%2, i%3, i%5, i%7, i%11, i%1009, i%10007, i)},
			{"date", "Sun, 22 Nov 2026 22:46:00 GMT"}}
		f := b.cache.newFill(r, 0)
		p := freshResponse(fields)
		writer, err := st.Create(st.Hasher().Key(string(cachekey.Append(nil, r))), f.meta(p, 16))
		if err != nil {
			tb.Fatal(err)
		}
		if _, err := writer.Write(bytes.Repeat([]byte("x"), 16)); err != nil {
			tb.Fatal(err)
		}
		stored, err := writer.Commit(f.meta(p, 16))
		if err != nil {
			tb.Fatal(err)
		}
		stored.Close()
	}
	return b, requests
}

// unrelatedPurge returns a purge that matches no stored response.
func unrelatedPurge(i int) purged.Purge {
	p := purged.Purge{Kind: []purged.Kind{purged.URL, purged.Prefix, purged.Host, purged.Group}[i%4], Soft: i/4%4 == 0, Scheme: "https", Host: "a.test"}
	switch p.Kind {
	case purged.Host:
		p.Host = fmt.Sprintf("h%d.test", i)
	case purged.Group:
		p.Name = fmt.Sprintf("other-%d", i)
	default:
		p.Name = fmt.Sprintf("/other/%d/%d", i%10, i)
	}
	return p
}
