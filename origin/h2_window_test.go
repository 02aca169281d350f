package origin

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"testing"

	"golang.org/x/net/http2"

	"edgecdn/internal/grant"
	"edgecdn/internal/machine"
)

// windowOrigin responds with a header and one small window of data. It reports the request's window after each change.
func windowOrigin(t *testing.T) (cfg Config, windows <-chan uint32) {
	changes := make(chan uint32, 100)
	cfg = rawOrigin(t, func(_ int, conn net.Conn, r *bufio.Reader) {
		defer conn.Close()
		_, _ = r.Discard(len(http2.ClientPreface)) // if this or a write fails, so does ReadFrame
		framer := http2.NewFramer(conn, r)
		_ = framer.WriteSettings()
		var window uint32
		for frame, err := framer.ReadFrame(); err == nil; frame, err = framer.ReadFrame() {
			switch frame := frame.(type) {
			case *http2.SettingsFrame:
				if size, ok := frame.Value(http2.SettingInitialWindowSize); ok {
					window = size
				}
			case *http2.HeadersFrame:
				const status200 = 0x88
				_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: frame.StreamID, BlockFragment: []byte{status200}, EndHeaders: true})
				for range 4 {
					_ = framer.WriteData(frame.StreamID, false, make([]byte, grant.SmallWindow/4))
				}
				_ = framer.WritePing(false, [8]byte{})
			case *http2.WindowUpdateFrame:
				if frame.StreamID != 0 {
					window += frame.Increment
					changes <- window
				}
			case *http2.PingFrame:
				changes <- window
			}
		}
	})
	cfg.Protocol = protocolH2
	return cfg, changes
}

func TestResponseStartsWithALargeWindowOnlyWhileMemoryIsPlentiful(t *testing.T) {
	const mib = 1 << 20
	for _, tt := range []struct {
		memory, free int64 // MiB
		accept       string
		window       uint32
	}{
		{470, 300, "*/*", grant.SmallWindow}, {970, 800, "*/*", mib}, {3800, 3000, "*/*", 4 * mib}, {65536, 60000, "*/*", 4 * mib},
		{65536, 300, "*/*", grant.SmallWindow}, {65536, 60000, "text/event-stream", grant.SmallWindow},
	} {
		cfg, windows := windowOrigin(t)
		f := newFixture(t, Config{URL: cfg.URL})
		f.memory = tt.memory * mib
		f.grants.Load().Measure(machine.Headroom{Bytes: tt.free * mib})
		apply(t, f, map[string]Config{"o": cfg})
		r := f.request(t.Context(), http.MethodGet, "/", nil)
		r.Header.Set("Accept", tt.accept)
		resp, err := f.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		want(t, "the window", receive(t, "the window", windows), tt.window)
		want(t, "the promise", f.grants.Load().Promised("o"), int(tt.window-grant.SmallWindow)/4*5)
		resp.Body.Close()
		want(t, "the promise after the end", f.grants.Load().Promised("o"), 0)
	}
}

func TestGRPCResponseStartsWithALargeWindow(t *testing.T) {
	cfg, windows := windowOrigin(t)
	f := newFixture(t, cfg)
	r := f.request(t.Context(), http.MethodPost, "/", nil)
	r.Header.Set("Content-Type", "application/grpc")
	r.Header.Set("Te", "trailers")
	resp, err := f.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	want(t, "the window", int(receive(t, "the window", windows)), machine.OriginWindow(f.memory))
	resp.Body.Close()
	want(t, "the promise after the end", f.grants.Load().Promised("o"), 0)
}

func TestResponseWindowGrowsByGrants(t *testing.T) {
	cfg, windows := windowOrigin(t)
	f := newFixture(t, cfg)
	f.grants.Load().Measure(machine.Headroom{Bytes: 100 << 20})
	resp, err := f.RoundTrip(f.request(t.Context(), http.MethodGet, "/", nil))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	receive(t, "all data has arrived", windows)
	for range 2 { // the first read takes no time, and the second announces its grant
		if _, err := io.ReadFull(resp.Body, make([]byte, grant.SmallWindow/2)); err != nil {
			t.Fatal(err)
		}
	}
	for receive(t, "a window beyond the bytes that were read", windows) < 5*grant.SmallWindow {
	}
}

// writtenConn records what is written.
type writtenConn struct {
	net.Conn
	written *bytes.Buffer
}

func (c writtenConn) Write(p []byte) (int, error) { return c.written.Write(p) }

func TestUpdatesAreAddedBetweenFramesHoweverWritesAreSplit(t *testing.T) {
	wire := bytes.NewBufferString(http2.ClientPreface)
	framer := http2.NewFramer(wire, nil)
	err := errors.Join(
		framer.WriteSettingsAck(),
		framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 7, BlockFragment: []byte{0x82}}),
		framer.WriteContinuation(7, false, []byte{0x86}),
		framer.WriteContinuation(7, true, []byte{0x84}),
		framer.WriteData(7, true, make([]byte, 30)),
	)
	if err != nil {
		t.Fatal(err)
	}
	for partBytes := 1; partBytes <= wire.Len(); partBytes++ {
		var written bytes.Buffer
		x := &h2Stream{conn: &h2Conn{frames: newWindowConn(writtenConn{written: &written})}}
		x.window = grant.NewWindow(nil, grant.Holder{}, grant.SmallWindow+99, 0)
		x.claimNextStream(":method", nil)
		for part := range slices.Chunk(wire.Bytes(), partBytes) {
			if n, _ := x.conn.frames.Write(part); n != len(part) {
				t.Fatalf("Write reported %d of %d bytes", n, len(part))
			}
		}
		written.Next(len(http2.ClientPreface))
		frames, updates := 0, 0
		for reader := http2.NewFramer(nil, &written); written.Len() > 0; frames++ {
			frame, err := reader.ReadFrame() // checks the order within a header block
			if err != nil {
				t.Fatalf("in parts of %d bytes: %v", partBytes, err)
			}
			if update, ok := frame.(*http2.WindowUpdateFrame); ok && update.StreamID == 7 && update.Increment == 99 && frames > 3 {
				updates++
			}
		}
		if frames != 6 || updates != 1 {
			t.Fatalf("in parts of %d bytes: got %d frames with %d right updates, want 6 and 1", partBytes, frames, updates)
		}
	}
}
