package h2

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"golang.org/x/net/http2"
)

// priorityRequest is a path and its Priority header, or "-" for none.
type priorityRequest struct{ path, priority string }

// TestPriorityOrder checks the order of DATA frames when the connection's window opens after all
// requests have arrived.
func TestPriorityOrder(t *testing.T) {
	const size = 3 * frameBytesMax
	o := cachedSetup(t, sizedOrigin)
	inner := o.handler
	o.handler = func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/handler" { // the same size, but written by a handler
			_, _ = w.Write(make([]byte, size))
			return
		}
		inner(w, r)
	}
	e := start(t, o)
	stored := fmt.Sprintf("/a-%d", size)
	warmCache(t, e.h2cClient(), stored, "/b-65535")
	update := func(id byte, value string) func(w *rawConn) {
		return rawFrame(kindPriorityUpdate, 0, 0, append([]byte{0, 0, 0, id}, value...)...)
	}
	for _, test := range []struct {
		name  string
		asked []priorityRequest
		more  func(w *rawConn)
		first func(w *rawConn)
		want  []uint32 // the stream ID of each DATA frame
	}{
		{"nobody says anything: all share", []priorityRequest{{stored, "-"}, {stored, "-"}, {stored, "-"}}, nil, nil, []uint32{3, 5, 7, 3, 5, 7, 3, 5, 7}},
		{"urgency first", []priorityRequest{{stored, "u=5"}, {stored, "u=1"}, {stored, "-"}}, nil, nil, []uint32{5, 5, 5, 7, 7, 7, 3, 3, 3}},
		{"not incremental: one after the other", []priorityRequest{{stored, "u=3"}, {stored, "u=3"}, {stored, "u=3"}}, nil, nil, []uint32{3, 3, 3, 5, 5, 5, 7, 7, 7}},
		{"incremental: shared", []priorityRequest{{stored, "i"}, {stored, "i"}}, nil, nil, []uint32{3, 5, 3, 5, 3, 5}},
		{"a PRIORITY_UPDATE for an open stream", []priorityRequest{{stored, "u=3"}, {stored, "u=3"}}, update(5, "u=2"), nil, []uint32{5, 5, 5, 3, 3, 3}},
		{"a PRIORITY_UPDATE before the request", []priorityRequest{{stored, "u=3"}, {stored, "u=3"}}, nil, update(5, "u=2"), []uint32{5, 5, 5, 3, 3, 3}},
		{"both kinds of one urgency take turns", []priorityRequest{{stored, "u=3"}, {stored, "i"}}, nil, nil, []uint32{3, 5, 3, 5, 3, 5}},
		{"handlers and hits alike", []priorityRequest{{"/handler", "u=4"}, {stored, "u=3"}}, nil, nil, []uint32{5, 5, 5, 3, 3, 3}},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := e.dial(t, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 20})
			w.get(1, "/b-65535") // uses up the connection's window
			for read := 0; read < windowDefault; {
				readUntil(w, func(f *http2.DataFrame) bool { read += len(f.Data()); return true })
			}
			if test.first != nil {
				test.first(w)
			}
			for i, a := range test.asked {
				var more []string
				if a.priority != "-" {
					more = []string{"priority", a.priority}
				}
				id := uint32(2*i + 3)
				w.get(id, a.path, more...)
				readUntil(w, func(f *http2.HeadersFrame) bool { return f.StreamID == id })
			}
			if test.more != nil {
				test.more(w)
			}
			w.send(func() error { return w.framer.WriteWindowUpdate(0, 1<<20) })
			var got []uint32
			for len(got) < len(test.want) {
				readUntil(w, func(f *http2.DataFrame) bool { got = append(got, f.StreamID); return true })
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("%v, want %v", got, test.want)
			}
		})
	}
}
