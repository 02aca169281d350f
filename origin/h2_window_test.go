package origin

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"edgecdn/internal/share"
	"edgecdn/origin/pool"
)

func TestStreamWindowFollowsMemory(t *testing.T) {
	const mib = 1 << 20
	for memory, window := range map[int64]uint32{470: mib / 2, 970: mib, 3800: 4 * mib, 65536: 4 * mib} {
		announced := make(chan uint32, replaysMax+1)
		cfg := rawOrigin(t, func(n int, conn net.Conn, r *bufio.Reader) {
			defer conn.Close()
			_, _ = r.Discard(len(http2.ClientPreface)) // if this fails, so does ReadFrame
			frame, _ := http2.NewFramer(io.Discard, r).ReadFrame()
			if settings, ok := frame.(*http2.SettingsFrame); ok {
				size, _ := settings.Value(http2.SettingInitialWindowSize)
				announced <- size
			}
		})
		f := newFixture(t, cfg)
		f.memory, cfg.Protocol, cfg.Retries.Off = memory*mib, protocolH2, true
		apply(t, f, map[string]Config{"o": cfg})
		_, _ = f.do("GET", "/", nil) // the origin does not respond
		want(t, "the window", receive(t, "SETTINGS", announced), window)
	}
}

func TestFrameScannerCountsPayloadsHoweverTheyAreSplit(t *testing.T) {
	var wire bytes.Buffer
	framer := http2.NewFramer(&wire, nil)
	err := errors.Join(
		framer.WriteSettingsAck(),
		framer.WriteDataPadded(1, false, make([]byte, 300), make([]byte, 255)),
		framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 3, BlockFragment: []byte{0x88}, PadLength: 7}),
		framer.WriteData(3, false, make([]byte, 70)),
		framer.WriteDataPadded(3, false, nil, make([]byte, 5)),
		framer.WritePing(false, [8]byte{}),
		framer.WriteDataPadded(1, false, make([]byte, 20), []byte{}),
		framer.WriteData(1, true, nil),
		framer.WriteData(5, true, []byte{0}),
	)
	if err != nil {
		t.Fatal(err)
	}
	for partBytes := 1; partBytes <= wire.Len(); partBytes++ {
		var scanner frameScanner
		got := map[uint32]int{}
		for part := range slices.Chunk(wire.Bytes(), partBytes) {
			scanner.scan(part, func(frameType byte, streamID uint32, bytes int) {
				if frameType == h2TypeData {
					got[streamID] += bytes
				}
			})
		}
		if want := map[uint32]int{1: 320, 3: 70, 5: 1}; !maps.Equal(got, want) {
			t.Fatalf("in parts of %d bytes: got %v, want %v", partBytes, got, want)
		}
	}
}

// windowMemory records what each client holds, and allows each up to limit bytes.
type windowMemory struct {
	share.Admitter // origins admit nothing
	limit          int
	mu             sync.Mutex
	held           map[uint64]int
	sockets        chan *recordedSocket // of HTTP/1.1 connections
}

func (m *windowMemory) GrowWindow(h share.Holder[string], bytes int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held[h.Client] += bytes
	return h.Group == "o" && m.held[h.Client] <= m.limit
}

func (m *windowMemory) ReleaseWindow(h share.Holder[string], bytes int) { m.GrowWindow(h, -bytes) }

func (m *windowMemory) heldBy(client int) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.held[share.ClientHash(windowClient(client).Addr())]
}

func windowClient(number int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(number)}), 1000)
}

// windowFixture has one connection to an HTTP/2 origin. After its header, each response waits for release, gets as
// many bytes as its path says, and stays open.
type windowFixture struct {
	*fixture
	memory   *windowMemory
	release  func()
	requests atomic.Int64
	canceled atomic.Int64
}

func newWindowFixture(t *testing.T, limit int, contentType string) *windowFixture {
	released := make(chan struct{})
	f := &windowFixture{memory: &windowMemory{limit: limit, held: map[uint64]int{}}, release: sync.OnceFunc(func() { close(released) })}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.requests.Add(1)
		size, _ := strconv.Atoi(r.URL.Path[1:])
		w.Header().Set("Content-Type", contentType)
		w.(http.Flusher).Flush()
		<-released
		w.Write(make([]byte, size))
		w.(http.Flusher).Flush()
		<-r.Context().Done()
		f.canceled.Add(1)
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	t.Cleanup(f.release)
	f.fixture = newFixture(t, Config{
		URL: server.URL, CA: writeCAFile(t, server), Protocol: protocolH2, Connections: 1, DialTimeout: time.Minute,
		Retries: Retries{Max: new(2)}, Pool: pool.Config{Breaker: pool.Breaker{Consecutive: 1}},
	})
	f.CountWindowsIn(f.memory)
	return f
}

// open returns the body of a client's response.
func (f *windowFixture) open(client, size int) io.ReadCloser {
	r := f.request(f.t.Context(), http.MethodGet, "/"+strconv.Itoa(size), nil)
	r.RemoteAddr = windowClient(client).String()
	resp, err := f.RoundTrip(r)
	if err != nil {
		f.t.Error(err)
		return http.NoBody
	}
	f.t.Cleanup(func() { resp.Body.Close() })
	return resp.Body
}

func TestUnreadResponsesCountForTheirOwnClients(t *testing.T) {
	const clients, stepBytes = 15, 16 << 10
	f := newWindowFixture(t, 1<<30, "text/event-stream")
	size := func(client int) int { return (client + 2) * stepBytes }
	bodies := make([]io.ReadCloser, clients)
	var opening sync.WaitGroup
	for client := range clients {
		opening.Go(func() { bodies[client] = f.open(client, size(client)) })
	}
	opening.Wait()
	f.release()
	for client, body := range bodies {
		eventually(t, "the response counts", func() bool { return f.memory.heldBy(client) == size(client) })
		if client%2 == 0 {
			body.Close()
		} else if _, err := io.CopyN(io.Discard, body, int64(size(client))); err != nil {
			t.Fatal(err)
		}
		want(t, "the bytes that still count", f.memory.heldBy(client), 0)
	}
}

func TestResponseThatOutgrowsItsShareEndsAlone(t *testing.T) {
	const limit = 256 << 10
	f := newWindowFixture(t, limit, "video/mp4")
	small, large := f.open(1, limit), f.open(2, limit+1)
	f.release()
	eventually(t, "the origin sees the end, although nobody reads", func() bool { return f.canceled.Load() == 1 })
	want(t, "the bytes that still count", f.memory.heldBy(2), 0)
	if _, err := io.Copy(io.Discard, large); !errors.Is(err, share.ErrOverMemoryShare) {
		t.Errorf("the larger response: got %v, want ErrOverMemoryShare", err)
	}
	if _, err := io.CopyN(io.Discard, small, limit); err != nil {
		t.Errorf("the smaller response on the same connection: %v", err)
	}
	f.open(3, 0) // the breaker is closed
	want(t, "requests", f.requests.Load(), 3)
}

// net/http returns the unread bytes to the connection's window on every Close, and panics once that window is too large.
func TestEndedResponseReturnsItsBytesToTheConnectionOnce(t *testing.T) {
	const frameBytes, frames = 16 << 10, 8
	headerHandled := make(chan struct{})
	returned := make(chan int, 2) // the sum of the window updates for the body: after the first, and at the next request
	cfg := rawOrigin(t, func(_ int, conn net.Conn, r *bufio.Reader) {
		defer conn.Close()
		_, _ = r.Discard(len(http2.ClientPreface)) // if this or a write fails, so does ReadFrame
		framer := http2.NewFramer(conn, r)
		_ = framer.WriteSettings()
		updated := 0
		for {
			frame, err := framer.ReadFrame()
			if err != nil {
				return
			}
			id := frame.Header().StreamID
			switch frame := frame.(type) {
			case *http2.HeadersFrame:
				const status200 = 0x88
				_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: []byte{status200}, EndHeaders: true, EndStream: id > 1})
				if id > 1 {
					returned <- updated
					continue
				}
				<-headerHandled
				updated = 0
				for range frames {
					_ = framer.WriteData(id, false, make([]byte, frameBytes))
				}
			case *http2.WindowUpdateFrame:
				if id == 0 && updated == 0 && frame.Increment <= frames*frameBytes {
					returned <- int(frame.Increment)
				}
				updated += int(frame.Increment)
			}
		}
	})
	cfg.Protocol, cfg.Connections = protocolH2, 1
	f := &windowFixture{fixture: newFixture(t, cfg)}
	f.CountWindowsIn(&windowMemory{held: map[uint64]int{}})
	body := f.open(1, 0)
	close(headerHandled)
	receive(t, "the dropped bytes", returned)
	body.Close()
	f.open(1, 0)
	if got := receive(t, "the next request", returned); got > frames*frameBytes {
		t.Errorf("the connection's window grew by %d bytes, but only %d were sent", got, frames*frameBytes)
	}
}

// lateWriteConn discards what is written, and calls afterWrite before Write returns.
type lateWriteConn struct {
	net.Conn
	afterWrite func()
}

func (c lateWriteConn) Write(p []byte) (int, error) {
	c.afterWrite()
	return len(p), nil
}

// On a busy node, a whole window can arrive before the goroutine that has written the request runs again.
func TestResponseCountsBeforeItsRequestsWriteReturns(t *testing.T) {
	const responseBytes = 128 << 10
	memory := &windowMemory{limit: responseBytes, held: map[uint64]int{}}
	x := &h2Stream{conn: &h2Conn{}}
	x.window.Window = share.Window{Memory: memory, Holder: share.Holder[string]{Client: 1, Group: "o"}}
	x.conn.frames = newWindowConn(lateWriteConn{afterWrite: func() { x.conn.frames.countReceived(h2TypeData, 7, responseBytes) }})
	wire := bytes.NewBufferString(http2.ClientPreface)
	if err := http2.NewFramer(wire, nil).WriteHeaders(http2.HeadersFrameParam{StreamID: 7, BlockFragment: []byte{0x82}}); err != nil {
		t.Fatal(err)
	}
	x.claimNextStream(":method", nil)
	if _, err := wire.WriteTo(x.conn.frames); err != nil {
		t.Fatal(err)
	}
	want(t, "the bytes that count", memory.held[1], responseBytes)
}
