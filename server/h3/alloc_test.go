//go:build !race

package h3

import (
	"io"
	"testing"

	"edgecdn/server/gate"
)

// TestHitAllocatesNothing checks that the engine does not allocate between decoding a request and
// scheduling the hit. quic-go's allocations per stream are not measured. The test is not built with the
// race detector, under which sync.Pool drops items.
func TestHitAllocatesNothing(t *testing.T) {
	e := start(t, setup{altSvc: `h3=":443"`})
	client := newRawConn(t, e.dial())
	client.sendRequest(headersFrame(getFields("/1000")...)).response()
	block := appendFields([]byte{0, 0}, getFields("/1000", browserFields...))
	var c *conn
	e.gate.Connections.Each(func(s gate.Conn) { c = s.(*conn) })
	limits := c.limits()
	r := &request{conn: c, sectionLen: -1, readErr: io.EOF}
	r.stream = client.open().Stream // any stream can take a priority
	if n := testing.AllocsPerRun(200, func() {
		r.out, r.holdsCacheHit, r.uncopiedBody, r.copiedBodyBytes = r.out[:0], false, nil, 0
		if err := r.parseHeader(block, limits); err != nil {
			t.Fatal(err)
		}
		r.decide()
		if !r.holdsCacheHit {
			t.Fatal("no hit")
		}
		r.encodeResponse()
		r.applyPriority()
		r.x.Hit.Release()
		r.x.End()
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
	if len(r.out) < 1000 {
		t.Errorf("an answer of %d bytes", len(r.out))
	}
}
