package e2e

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// h2Flood is an HTTP/2 connection that sends arbitrary frames.
type h2Flood struct {
	*http2.Framer
	headerBlock bytes.Buffer
	encoder     *hpack.Encoder
	id          uint32 // the last stream ID plus one
}

// nextStreamID returns the next stream's identifier.
func (f *h2Flood) nextStreamID() uint32 {
	f.id += 2
	return f.id - 1
}

// encodeGET returns the header block of a GET. more are extra headers: name, value, name, value.
func (f *h2Flood) encodeGET(target string, more ...string) []byte {
	f.headerBlock.Reset()
	pairs := append([]string{":method", "GET", ":scheme", "https", ":authority", "edge.test", ":path", target}, more...)
	for i := 0; i < len(pairs); i += 2 {
		_ = f.encoder.WriteField(hpack.HeaderField{Name: pairs[i], Value: pairs[i+1]}) // writing to a buffer cannot fail
	}
	return f.headerBlock.Bytes()
}

// writeHeaders opens a stream.
func (f *h2Flood) writeHeaders(id uint32, target string, end bool, more ...string) {
	_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: f.encodeGET(target, more...), EndStream: end, EndHeaders: true})
}

// h2Attack returns an attack that opens a connection, calls first, and then calls repeat up to 10,000
// times, until a write fails. Either may be nil. With neverRead, it reads nothing from the connection.
func h2Attack(neverRead bool, first, repeat func(f *h2Flood), settings ...http2.Setting) func(context.Context, *attackTarget) {
	return func(ctx context.Context, v *attackTarget) {
		conn, err := dialTLS(ctx, v.node, v.tls, "h2")
		if err != nil {
			return
		}
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		conn.SetDeadline(time.Now().Add(6 * time.Second))
		out := bufio.NewWriterSize(conn, 16<<10)
		f := &h2Flood{Framer: http2.NewFramer(out, conn)}
		f.encoder = hpack.NewEncoder(&f.headerBlock)
		_, _ = out.WriteString(http2.ClientPreface) // Flush reports errors
		_ = f.WriteSettings(settings...)
		readDone := make(chan struct{})
		go func() {
			defer close(readDone)
			if !neverRead {
				io.Copy(io.Discard, conn)
			}
		}()
		if first != nil {
			first(f)
		}
		for range 500 { // batches of frames
			for range 20 {
				if repeat != nil {
					repeat(f)
				}
			}
			if out.Flush() != nil || repeat == nil {
				break
			}
		}
		if repeat == nil { // give the node time to react
			select {
			case <-ctx.Done():
			case <-time.After(3 * time.Second):
			}
		}
		conn.Close()
		<-readDone
	}
}

func attacksHTTP2() []attack {
	slow := scriptedResponseTarget("delay", "1s", "body", "x", "header", "Cache-Control:no-store")
	open := func(f *h2Flood) { f.writeHeaders(f.nextStreamID(), "/_origin/upload", false) }
	raw := func(kind http2.FrameType, flags http2.Flags, id uint32, payload string) func(*h2Flood) {
		return func(f *h2Flood) { _ = f.WriteRawFrame(kind, flags, id, []byte(payload)) }
	}
	many := func(target string) func(f *h2Flood) {
		return func(f *h2Flood) {
			for range 100 {
				f.writeHeaders(f.nextStreamID(), target, true)
			}
		}
	}
	return []attack{
		{"h2: rapid reset", h2Attack(false, nil, func(f *h2Flood) {
			id := f.nextStreamID()
			f.writeHeaders(id, slow, true)
			_ = f.WriteRSTStream(id, http2.ErrCodeCancel)
		}), "flood_reset", "h2"},
		{"h2: made you reset", h2Attack(false, nil, func(f *h2Flood) {
			id := f.nextStreamID()
			f.writeHeaders(id, slow, true)
			_ = f.WriteRawFrame(http2.FrameWindowUpdate, 0, id, make([]byte, 4))
		}), "flood_reset", "h2"},
		{"h2: CONTINUATION", h2Attack(false, raw(http2.FrameHeaders, 0, 1, "\x82"), raw(http2.FrameContinuation, 0, 1, "\x00\x01a\x01b")), "flood_header", "h2"},
		{"h2: SETTINGS", h2Attack(false, nil, raw(http2.FrameSettings, 0, 0, "\x00\x03\x00\x00\x00\x01")), "flood_settings", "h2"},
		{"h2: SETTINGS, unread", h2Attack(true, nil, raw(http2.FrameSettings, 0, 0, "\x00\x03\x00\x00\x00\x01")), "flood_settings", "h2"},
		{"h2: PING", h2Attack(false, nil, raw(http2.FramePing, 0, 0, "12345678")), "flood_ping", "h2"},
		{"h2: empty frames", h2Attack(false, open, raw(http2.FrameData, 0, 1, "")), "flood_empty", "h2"},
		{"h2: PRIORITY", h2Attack(false, nil, raw(http2.FramePriority, 0, 1, "\x00\x00\x00\x03\x01")), "flood_priority", "h2"},
		{"h2: unknown frames", h2Attack(false, nil, raw(0x77, 0, 0, "")), "flood_unknown", "h2"},
		{"h2: WINDOW_UPDATE", h2Attack(false, nil, raw(http2.FrameWindowUpdate, 0, 0, "\x00\x00\x00\x01")), "flood_window", "h2"},
		{"h2: windows that stay shut", h2Attack(false, many("/video/1MB.bin"), nil, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0}), "stalled", "h2"},
		{"h2: open windows, unread", h2Attack(true, func(f *h2Flood) {
			_ = f.WriteWindowUpdate(0, 1<<30)
			many("/video/1MB.bin")(f)
		}, nil, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 30}), "", ""},
		{"h2: header bombs", h2Attack(false, func(f *h2Flood) {
			f.writeHeaders(f.nextStreamID(), "/video/1kB.bin", true, "x-bomb", strings.Repeat("b", 3900))
		}, func(f *h2Flood) {
			bomb := append(f.encodeGET("/video/1kB.bin"), bytes.Repeat([]byte{0x80 | 62}, 15_000)...)
			_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: f.nextStreamID(), BlockFragment: bomb, EndStream: true, EndHeaders: true})
		}), "", ""},
	}
}
