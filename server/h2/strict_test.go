package h2

// strict_test.go lists invalid and unusual requests and frames, with the server's reaction to each.
// Section numbers refer to RFC 9113 unless another RFC is named.

import (
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/http2"

	"edgecdn/server/gate"
)

// strictCase is a group of inputs that must all have the same outcome.
type strictCase struct {
	name, want, section string
	inputs              []func(w *rawConn)
}

// requestsWith returns one input per argument: a valid request on stream 1, without a body, with the
// argument's changes applied. Changes are separated by "|". "name=value" replaces a pseudo-header or
// appends a field, "+name=value" always appends, and "-name" removes a pseudo-header.
func requestsWith(requests ...string) (all []func(w *rawConn)) {
	for _, changes := range requests {
		all = append(all, func(w *rawConn) { w.headers(1, true, applyChanges(changes)...) })
	}
	return all
}

func applyChanges(changes string) (pairs []string) {
	good := []string{":method", "GET", ":scheme", "http", ":authority", "a.test", ":path", "/"}
	added := []string{}
	for change := range strings.SplitSeq(changes, "|") {
		if name, ok := strings.CutPrefix(change, "-"); ok {
			i := slices.Index(good, name)
			good = slices.Delete(good, i, i+2)
			continue
		}
		cut := strings.IndexByte(change[min(1, len(change)):], '=') + 1
		if cut <= 0 {
			continue
		}
		name, value := change[:cut], change[cut+1:]
		if i := slices.Index(good, name); i >= 0 && i%2 == 0 {
			good[i+1] = value
			continue
		}
		added = append(added, strings.TrimPrefix(name, "+"), value)
	}
	return append(good, added...)
}

// rawFrame returns an input that sends one frame exactly as given.
func rawFrame(kind http2.FrameType, flags http2.Flags, id uint32, payload ...byte) func(w *rawConn) {
	return func(w *rawConn) {
		w.send(func() error { return w.framer.WriteRawFrame(kind, flags, id, payload) })
	}
}

// sequence returns an input that runs the steps in order.
func sequence(steps ...func(w *rawConn)) func(w *rawConn) {
	return func(w *rawConn) {
		for _, step := range steps {
			step(w)
		}
	}
}

// openStream starts a request on stream 1 and leaves it open. completeStream sends one and reads its
// response.
func openStream(w *rawConn) { w.post(1, "/wait") }

func completeStream(w *rawConn) {
	w.get(1, "/")
	readUntil(w, func(f *http2.DataFrame) bool { return f.StreamID == 1 && f.StreamEnded() })
}

func headersFrame(id uint32, flags http2.Flags, bytes ...byte) func(w *rawConn) {
	return rawFrame(http2.FrameHeaders, flags, id, bytes...)
}

func uint32Bytes(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }

func settingsFrame(id uint16, value uint32) func(w *rawConn) {
	return rawFrame(http2.FrameSettings, 0, 0, appendSetting(nil, id, value)...)
}

func withLength(length string, parts ...string) func(w *rawConn) {
	return func(w *rawConn) {
		w.post(1, "/wait", "content-length", length)
		for i, part := range parts {
			w.send(func() error { return w.framer.WriteData(1, i == len(parts)-1, []byte(part)) })
		}
	}
}

func trailer(pairs ...string) func(w *rawConn) {
	return sequence(openStream, func(w *rawConn) { w.headers(1, true, pairs...) })
}

const (
	outcomeAccepted      = "passed"
	outcomeIgnored       = "ignored"
	streamProtocolError  = "stream error PROTOCOL_ERROR"
	connProtocolError    = "connection error PROTOCOL_ERROR"
	connFrameSizeError   = "connection error FRAME_SIZE_ERROR"
	connCompressionError = "connection error COMPRESSION_ERROR"
	connFlowControlError = "connection error FLOW_CONTROL_ERROR"
	streamClosedError    = "stream error STREAM_CLOSED"
)

var strictCases = slices.Concat(requestCases, frameCases)

var requestCases = []strictCase{
	{"field name in upper case", streamProtocolError, "8.2", requestsWith("Accept=a", "a-B=c")},
	{"field name that is empty or no token", streamProtocolError, "8.2.1", requestsWith("+=a", "a b=c", "a(=b", "\xc3\xa4=b", "a\x00=b", "a:b=c")},
	{"NUL, CR, LF or other controls in a field value", streamProtocolError, "8.2.1", requestsWith("a=b\x00c", "a=b\rc", "a=b\nc", "a=b\x01c", "a=b\x7f", ":path=/\x00", ":authority=a\n")},
	{"whitespace around a field value", streamProtocolError, "8.2.1", requestsWith("a= b", "a=b ", "a=\tb", "a=b\t", "a= ", ":path=/ ")},
	{"empty field value, tabs and bytes beyond ASCII in one", outcomeAccepted, "8.2.1", requestsWith("a=", "a=b\tc", "a=\xc3\xa4")},
	{"connection, proxy-connection, keep-alive, transfer-encoding or upgrade", streamProtocolError, "8.2.2", requestsWith("connection=close", "proxy-connection=close", "keep-alive=a", "transfer-encoding=chunked", "transfer-encoding=identity", "upgrade=h2c")},
	{"te that says more than trailers", streamProtocolError, "8.2.2", requestsWith("te=gzip", "te=trailers, gzip", "te=")},
	{"te of trailers", outcomeAccepted, "8.2.2", requestsWith("te=trailers", "te=Trailers")},
	{"several cookie fields", outcomeAccepted + " as one", "8.2.3", requestsWith("cookie=a=1|cookie=b=2")},
	{"pseudo-header field unknown, of a response, twice, or after others", streamProtocolError, "8.3", requestsWith(":a=b", ":status=200", "+:path=/", "+:method=GET", "+:scheme=http", "+:authority=a.test", "-:path|a=b|:path=/")},
	{":method, :scheme or :path missing or empty", streamProtocolError, "8.3.1", requestsWith("-:method", "-:scheme", "-:path", ":method=", ":scheme=", ":path=")},
	{"method that is no token", streamProtocolError, "8.3.1", requestsWith(":method=G T", ":method=G(T", ":method=\xc3\xa4")},
	{"method in lower case", outcomeAccepted + ", as the unknown method that it is", "8.3.1", requestsWith(":method=get")},
	{":path without a slash, with a fragment, or beyond ASCII", "400", "8.3.1", requestsWith(":path=a", ":path=http://a.test/", ":path=/#a", ":path=/\xc3\xa4", ":path=/a b", ":path=?a")},
	{":path of an asterisk, but not of OPTIONS", "400", "8.3.1", requestsWith(":path=*")},
	{":path of an asterisk with OPTIONS", outcomeAccepted, "8.3.1", requestsWith(":path=*|:method=OPTIONS")},
	{":scheme that is not the connection's", "421", "RFC 9110 7.4", requestsWith(":scheme=https", ":scheme=ftp")},
	{"neither :authority nor host", "400", "8.3.1", requestsWith("-:authority")},
	{"host instead of :authority", outcomeAccepted, "8.3.1", requestsWith("-:authority|host=a.test")},
	{"host beside the same :authority", outcomeAccepted, "8.3.1", requestsWith("host=A.test:80", "host=a.test")},
	{"host beside another :authority", "400", "8.3.1", requestsWith("host=b.test", "host=a.test:81")},
	{"host that is empty, or twice", streamProtocolError, "RFC 9110 7.2", requestsWith("host=", "-:authority|host=", "host=a.test|host=a.test", "-:authority|host=a.test|host=b.test")},
	{":authority with userinfo, path, list, escape or bad port", "400", "8.3.1", requestsWith(":authority=u@a.test", ":authority=a.test/b", ":authority=a.test,b.test", ":authority=a%2etest", ":authority=a.test:x", ":authority=")},
	{"expect other than 100-continue", "417", "RFC 9110 10.1.1", requestsWith("expect=a", "expect=100-continue, a")},
	{"CONNECT", "501", "8.5", []func(w *rawConn){func(w *rawConn) { w.headers(1, true, ":method", "CONNECT", ":authority", "a.test:443") }}},
	{"CONNECT with :scheme or :path, or without :authority", streamProtocolError, "8.5", requestsWith(":method=CONNECT", ":method=CONNECT|-:path", ":method=CONNECT|-:path|-:scheme|-:authority")},
	{"extended CONNECT (:protocol)", "501; only WebSocket is offered", "RFC 8441 4", requestsWith(":method=CONNECT|:protocol=connect-udp")},
	{":protocol with another method", streamProtocolError, "RFC 8441 4", requestsWith(":protocol=websocket")},
	{"content-length that is empty, signed, a list, hexadecimal or huge", streamProtocolError, "8.1.1", requestsWith("content-length=", "content-length=+0", "content-length=-0", "content-length=0, 0", "content-length=0x0", "content-length=9223372036854775808")},
	{"content-length twice, even the same", streamProtocolError, "8.1.1", requestsWith("content-length=0|content-length=0", "content-length=0|content-length=1")},
	{"content-length of 0 without content", outcomeAccepted, "8.1.1", requestsWith("content-length=0")},
	{"content-length other than what comes", streamProtocolError, "8.1.1", append(requestsWith("content-length=1"), withLength("3", "ab"), withLength("3", "ab", "cd"), withLength("0", "a"),
		func(w *rawConn) { withLength("3", "a", "")(w) }, func(w *rawConn) { w.post(1, "/wait", "content-length", "3"); w.headers(1, true, "a", "b") })},
	{"trailer section without END_STREAM", streamProtocolError, "8.1", []func(w *rawConn){sequence(openStream, func(w *rawConn) { w.headers(1, false, "a", "b") })}},
	{"trailer section with pseudo-header fields, host, content-length or fields of the connection", streamProtocolError, "8.1", []func(w *rawConn){trailer(":path", "/"), trailer("host", "a.test"), trailer("content-length", "0"), trailer("connection", "close"), trailer("A", "b")}},
	{"trailer section that says how messages are framed, routed or processed", outcomeAccepted + " without those fields", "RFC 9110 6.5.1", []func(w *rawConn){func(w *rawConn) {
		w.post(1, "/trailers")
		w.headers(1, true, "authorization", "a", "x-sum", "b", "cache-control", "no-store")
	}}},
	{"more header bytes or fields than limits allow", "431", "RFC 6585 5", requestsWith("a="+strings.Repeat("b", 3000), strings.Repeat("a=b|", 17), strings.Repeat("a="+strings.Repeat("c", 150)+"|", 15)+":path=/")},
	{"more streams than limits.streams", "stream error REFUSED_STREAM", "5.1.2", []func(w *rawConn){func(w *rawConn) {
		for id := uint32(3); id <= 11; id += 2 {
			w.get(id, "/wait")
		}
		w.get(13, "/wait")
	}}},
}

var frameCases = []strictCase{
	{"preface that is none", connProtocolError, "3.4", []func(w *rawConn){func(w *rawConn) {
		nc := w.nc
		*w = *w.redial()
		_ = nc.Close()
		w.send(func() error { _, err := w.nc.Write([]byte("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")); return err })
	}}},
	{"first frame that is not SETTINGS", connProtocolError, "3.4", []func(w *rawConn){func(w *rawConn) {
		nc := w.nc
		*w = *w.redial()
		_ = nc.Close()
		w.send(func() error { _, err := w.nc.Write([]byte(preface)); return err })
		w.get(1, "/")
	}}},
	{"frame of unknown type, unknown flags, reserved bit", outcomeIgnored, "4.1", []func(w *rawConn){rawFrame(0x42, 0xff, 0, 1, 2, 3), rawFrame(0x42, 0, 77), rawFrame(http2.FramePing, 0xfe, 1<<31, 1, 2, 3, 4, 5, 6, 7, 8)}},
	{"frame larger than SETTINGS_MAX_FRAME_SIZE", connFrameSizeError, "4.2", []func(w *rawConn){rawFrame(http2.FramePing, 0, 0, make([]byte, frameBytesMax+1)...), sequence(openStream, rawFrame(http2.FrameData, 0, 1, make([]byte, frameBytesMax+1)...))}},
	{"header block that HPACK does not know", connCompressionError, "4.3", []func(w *rawConn){headersFrame(1, 5, 0x80), headersFrame(1, 5, 0xbe), headersFrame(1, 5, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f), headersFrame(1, 5, 0x3f, 0xe2, 0x1f), headersFrame(1, 5, 0x82, 0x20), headersFrame(1, 5, 0x20, 0x20, 0x20),
		headersFrame(1, 5, 0x00, 0x05, 'a'), headersFrame(1, 5, 0x00, 0x81, 0xff, 0x01, 'a'), headersFrame(1, 5, 0x40), headersFrame(1, 5, 0x7f)}},
	{"HEADERS or DATA on stream 0, or on an even one", connProtocolError, "5.1.1", []func(w *rawConn){rawFrame(http2.FrameHeaders, 5, 0, 0x82), rawFrame(http2.FrameData, 0, 0, 1), rawFrame(http2.FrameHeaders, 5, 2, 0x82), rawFrame(http2.FrameData, 0, 2, 1)}},
	{"stream identifier that goes backwards", connProtocolError, "5.1.1", []func(w *rawConn){func(w *rawConn) { w.get(5, "/wait"); w.get(3, "/") }}},
	{"DATA, RST_STREAM or WINDOW_UPDATE on an idle stream", connProtocolError, "5.1", []func(w *rawConn){rawFrame(http2.FrameData, 0, 1, 1), rawFrame(http2.FrameRSTStream, 0, 1, 0, 0, 0, 0), rawFrame(http2.FrameWindowUpdate, 0, 1, 0, 0, 0, 1)}},
	{"HEADERS or DATA after END_STREAM, while the answer is on its way", streamClosedError, "5.1", []func(w *rawConn){func(w *rawConn) { w.get(1, "/wait"); rawFrame(http2.FrameData, 0, 1, 1)(w) }, func(w *rawConn) { w.get(1, "/wait"); w.headers(1, true, "a", "b") }}},
	{"DATA on a closed stream", streamClosedError, "5.1", []func(w *rawConn){sequence(completeStream, rawFrame(http2.FrameData, 0, 1, 1))}},
	{"HEADERS on a closed stream", "connection error STREAM_CLOSED", "5.1", []func(w *rawConn){sequence(completeStream, headersFrame(1, 5, 0x82))}},
	{"RST_STREAM, WINDOW_UPDATE or PRIORITY on a closed stream", outcomeIgnored, "5.1", []func(w *rawConn){sequence(completeStream, rawFrame(http2.FrameRSTStream, 0, 1, 0, 0, 0, 8), rawFrame(http2.FrameWindowUpdate, 0, 1, 0, 0, 0, 1), rawFrame(http2.FramePriority, 0, 1, 0, 0, 0, 3, 1))}},
	{"padding that is as long as its frame", connProtocolError, "6.1", []func(w *rawConn){sequence(openStream, rawFrame(http2.FrameData, 8, 1, 2, 0)), sequence(openStream, rawFrame(http2.FrameData, 8, 1)), rawFrame(http2.FrameHeaders, 0xd, 1, 9, 0x82)}},
	{"DATA beyond the connection's window", connFlowControlError, "6.9", []func(w *rawConn){func(w *rawConn) {
		for i := range uint32(5) {
			w.post(1+2*i, "/wait")
			for range largeStreamWindow / frameBytesMax {
				uncheckedFrame(http2.FrameData, 0, 1+2*i, make([]byte, frameBytesMax)...)(w)
			}
		}
	}}},
	{"DATA beyond the stream's window", "stream error FLOW_CONTROL_ERROR", "6.9", []func(w *rawConn){sequence(openStream, func(w *rawConn) {
		for range largeStreamWindow/frameBytesMax + 1 {
			rawFrame(http2.FrameData, 0, 1, make([]byte, frameBytesMax)...)(w)
		}
	})}},
	{"HEADERS that is too short for its priority", connFrameSizeError, "6.2", []func(w *rawConn){rawFrame(http2.FrameHeaders, 0x25, 1, 0, 0)}},
	{"stream that depends on itself", streamProtocolError, "RFC 7540 5.3.1", []func(w *rawConn){rawFrame(http2.FramePriority, 0, 1, 0, 0, 0, 1, 1), rawFrame(http2.FrameHeaders, 0x25, 1, 0, 0, 0, 1, 1, 0x82, 0x86, 0x84, 0x41, 1, 'a')}},
	{"PRIORITY on stream 0", connProtocolError, "6.3", []func(w *rawConn){rawFrame(http2.FramePriority, 0, 0, 0, 0, 0, 3, 1)}},
	{"PRIORITY of a wrong size", "stream error FRAME_SIZE_ERROR", "6.3", []func(w *rawConn){sequence(openStream, rawFrame(http2.FramePriority, 0, 1, 1))}},
	{"RST_STREAM, SETTINGS, PING, WINDOW_UPDATE or GOAWAY of a wrong size", connFrameSizeError, "6", []func(w *rawConn){sequence(openStream, rawFrame(http2.FrameRSTStream, 0, 1, 1)), rawFrame(http2.FrameSettings, 0, 0, 1), rawFrame(http2.FrameSettings, 1, 0, 0, 0, 0, 0, 0, 0), rawFrame(http2.FramePing, 0, 0, 1), rawFrame(http2.FrameWindowUpdate, 0, 0, 1), rawFrame(http2.FrameGoAway, 0, 0, 1)}},
	{"SETTINGS, PING or GOAWAY on a stream; RST_STREAM on none", connProtocolError, "6", []func(w *rawConn){sequence(openStream, rawFrame(http2.FrameSettings, 0, 1)), sequence(openStream, rawFrame(http2.FramePing, 0, 1, 1, 2, 3, 4, 5, 6, 7, 8)), sequence(openStream, rawFrame(http2.FrameGoAway, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0)), rawFrame(http2.FrameRSTStream, 0, 0, 0, 0, 0, 0)}},
	{"setting out of its bounds", connProtocolError, "6.5.2", []func(w *rawConn){settingsFrame(settingPush, 2), settingsFrame(settingFrameSize, 16383), settingsFrame(settingFrameSize, 1<<24), settingsFrame(settingEnableConnectProtocol, 2), settingsFrame(settingNoRFC7540Priorities, 2)}},
	{"SETTINGS_NO_RFC7540_PRIORITIES that comes late", connProtocolError, "RFC 9218 2.1", []func(w *rawConn){settingsFrame(settingNoRFC7540Priorities, 1)}},
	{"initial window, or window that it moves, beyond 2^31-1", connFlowControlError, "6.9.2", []func(w *rawConn){settingsFrame(settingInitialWindow, 1<<31), sequence(openStream, rawFrame(http2.FrameWindowUpdate, 0, 1, uint32Bytes(windowMax-windowDefault)...), settingsFrame(settingInitialWindow, windowDefault+1))}},
	{"unknown setting", outcomeIgnored, "6.5.2", []func(w *rawConn){settingsFrame(0xabc, 7)}},
	{"PUSH_PROMISE", connProtocolError, "8.4", []func(w *rawConn){sequence(openStream, rawFrame(http2.FramePushPromise, 4, 1, 0, 0, 0, 2))}},
	{"WINDOW_UPDATE of 0 on the connection", connProtocolError, "6.9", []func(w *rawConn){rawFrame(http2.FrameWindowUpdate, 0, 0, 0, 0, 0, 0)}},
	{"WINDOW_UPDATE of 0 on a stream", streamProtocolError, "6.9", []func(w *rawConn){sequence(openStream, rawFrame(http2.FrameWindowUpdate, 0, 1, 0, 0, 0, 0))}},
	{"WINDOW_UPDATE beyond 2^31-1 on the connection", connFlowControlError, "6.9.1", []func(w *rawConn){rawFrame(http2.FrameWindowUpdate, 0, 0, uint32Bytes(windowMax)...)}},
	{"WINDOW_UPDATE beyond 2^31-1 on a stream", "stream error FLOW_CONTROL_ERROR", "6.9.1", []func(w *rawConn){sequence(openStream, rawFrame(http2.FrameWindowUpdate, 0, 1, uint32Bytes(windowMax)...))}},
	{"CONTINUATION that continues nothing, or is interrupted", connProtocolError, "6.10", []func(w *rawConn){rawFrame(http2.FrameContinuation, 4, 1, 0x82), sequence(completeStream, rawFrame(http2.FrameContinuation, 4, 1, 0x82)), sequence(headersFrame(1, 0, 0x82), rawFrame(http2.FramePing, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8)), sequence(headersFrame(1, 0, 0x82), rawFrame(http2.FrameContinuation, 4, 3, 0x82)), sequence(headersFrame(1, 0, 0x82), headersFrame(1, 4, 0x82))}},
	{"PRIORITY_UPDATE on a stream, or for none of the client's", connProtocolError, "RFC 9218 7.1", []func(w *rawConn){sequence(openStream, rawFrame(kindPriorityUpdate, 0, 1, 0, 0, 0, 1, 'u', '=', '1')), rawFrame(kindPriorityUpdate, 0, 0, 0, 0, 0, 2), rawFrame(kindPriorityUpdate, 0, 0, 0, 0, 0, 0)}},
	{"PRIORITY_UPDATE that is too short", connFrameSizeError, "RFC 9218 7.1", []func(w *rawConn){rawFrame(kindPriorityUpdate, 0, 0, 0, 0, 1)}},
	{"PRIORITY_UPDATE whose value nobody understands", outcomeIgnored, "RFC 9218 4", []func(w *rawConn){rawFrame(kindPriorityUpdate, 0, 0, 0, 0, 0, 1, 'u', '=', '9', ',', ';')}},
}

// readOutcome reads frames until it can describe the server's reaction to the input.
func (w *rawConn) readOutcome(want string) string {
	if want == outcomeIgnored {
		rawFrame(http2.FramePing, 0, 0, []byte("is it ok")...)(w)
	}
	for {
		switch f := w.read().(type) {
		case nil:
			return "closed without a word"
		case *http2.GoAwayFrame:
			return "connection error " + f.ErrCode.String()
		case *http2.RSTStreamFrame:
			if f.ErrCode != http2.ErrCodeNo {
				return "stream error " + f.ErrCode.String()
			}
		case *http2.HeadersFrame:
			if status := w.field(":status"); status != "200" {
				return status
			}
			return outcomeAccepted
		case *http2.PingFrame:
			if string(f.Data[:]) == "is it ok" {
				return outcomeIgnored
			}
		}
	}
}

func TestStrictProtocolValidation(t *testing.T) {
	e := start(t, setup{
		limits: gate.Limits{HeaderBytes: 2048, HeaderFields: 16, Streams: 5},
		handler: func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/wait" {
				<-r.Context().Done()
				return
			}
			if _, err := io.Copy(io.Discard, r.Body); err != nil || r.URL.Path == "/trailers" && fmt.Sprint(r.Trailer) != "map[X-Sum:[b]]" {
				w.WriteHeader(http.StatusTeapot)
			}
			_, _ = io.WriteString(w, "content")
		},
	})
	for _, c := range strictCases {
		word, _, _ := strings.Cut(c.want, ",")
		word, _, _ = strings.Cut(word, ";")
		word, _, _ = strings.Cut(word, " as one")
		word, _, _ = strings.Cut(word, " without")
		for i, input := range c.inputs {
			t.Run(fmt.Sprint(c.name, i), func(t *testing.T) {
				w := e.dial(t)
				defer w.nc.Close()
				input(w)
				if got := w.readOutcome(word); got != word {
					t.Errorf("%s, want %s", got, word)
				}
			})
		}
	}
}

// redial opens a new connection to the same server, without sending anything.
func (w *rawConn) redial() *rawConn {
	return (&testServer{t: w.t, httpAddr: w.nc.RemoteAddr().String()}).dialWithoutPreface(w.t)
}
