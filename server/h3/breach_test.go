package h3

// breach_test.go tests the violations of RFC 9114, RFC 9204 and RFC 9218 that cause connection or
// stream errors. Each case is named after its RFC section.

import (
	"fmt"
	"testing"

	"github.com/quic-go/quic-go"

	"edgecdn/request/message"
)

// connectionErrorCase is a violation that must close the connection with code.
type connectionErrorCase struct {
	section, name string
	do            func(c *rawConn)
	code          quic.ApplicationErrorCode
}

// onControlStream returns an action that sends SETTINGS and then b on a new control stream.
func onControlStream(b ...[]byte) func(c *rawConn) {
	return func(c *rawConn) { c.openUni(streamControl, append([][]byte{frame(frameSettings, nil)}, b...)...) }
}

// sendSettings returns an action that sends SETTINGS with the given pairs of identifier and value.
func sendSettings(ns ...uint64) func(c *rawConn) {
	return func(c *rawConn) { c.openUni(streamControl, frame(frameSettings, varints(ns...))) }
}

// onRequestStream returns an action that sends b on a new request stream and closes it.
func onRequestStream(b ...[]byte) func(c *rawConn) { return func(c *rawConn) { c.sendRequest(b...) } }

func onEncoderStream(b ...byte) func(c *rawConn) {
	return func(c *rawConn) { c.openUni(streamEncoder, b) }
}
func onDecoderStream(b ...byte) func(c *rawConn) {
	return func(c *rawConn) { c.openUni(streamDecoder, b) }
}

// sendSection returns an action that sends a request with b as its encoded field section.
func sendSection(b ...byte) func(c *rawConn) { return onRequestStream(frame(frameHeaders, b)) }

var getHeaders = headersFrame(getFields("/h/")...)

var postHeaders = headersFrame(requestFields("POST", "/h/read")...)

func connectionErrorCases() []connectionErrorCase {
	cases := []connectionErrorCase{
		{"4.1", "DATA before HEADERS", onRequestStream(dataFrame("x"), getHeaders), codeFrameUnexpected},
		{"4.1", "DATA after trailers", onRequestStream(postHeaders, dataFrame("x"), headersFrame(message.Field{Name: "a", Value: "b"}), dataFrame("y")), codeFrameUnexpected},
		{"4.1", "HEADERS after trailers", onRequestStream(postHeaders, dataFrame("x"), headersFrame(message.Field{Name: "a", Value: "b"}), headersFrame(message.Field{Name: "a", Value: "b"})), codeFrameUnexpected},
		{"5.2", "GOAWAY with a higher identifier", onControlStream(frame(frameGoaway, varints(4)), frame(frameGoaway, varints(8))), codeIDError},
		{"6.2", "a critical stream type twice: control", func(c *rawConn) { onControlStream()(c); onControlStream()(c) }, codeStreamCreationError},
		{"6.2.1", "control stream without SETTINGS first", func(c *rawConn) { c.openUni(streamControl, frame(frameGoaway, varints(0))) }, codeMissingSettings},
		{"6.2.1", "control stream begins with an unknown frame", func(c *rawConn) { c.openUni(streamControl, frame(0x21, nil)) }, codeMissingSettings},
		{"6.2.1", "control stream closed", func(c *rawConn) { _ = c.openUni(streamControl, frame(frameSettings, nil)).Close() }, codeClosedCriticalStream},
		{"6.2.1", "control stream closed before SETTINGS", func(c *rawConn) { _ = c.openUni(streamControl).Close() }, codeClosedCriticalStream},
		{"6.2.2", "push stream from a client", func(c *rawConn) { c.openUni(streamPush, varints(0)) }, codeStreamCreationError},
		{"7.1", "stream ends in the payload of HEADERS", onRequestStream(getHeaders[:len(getHeaders)-1]), codeFrameError},
		{"7.1", "stream ends in the length of a frame", onRequestStream([]byte{frameHeaders, 0x40}), codeFrameError},
		{"7.1", "stream ends in the payload of DATA", onRequestStream(postHeaders, dataFrame("four")[:4]), codeFrameError},
		{"7.1", "stream ends in an unknown frame", onRequestStream(postHeaders, frame(0x21, []byte("four"))[:4]), codeFrameError},
		{"7.1", "GOAWAY with bytes left over", onControlStream(frame(frameGoaway, []byte{0, 0})), codeFrameError},
		{"7.1", "GOAWAY without its identifier", onControlStream(frame(frameGoaway, nil)), codeFrameError},
		{"7.1", "MAX_PUSH_ID with bytes left over", onControlStream(frame(frameMaxPushID, []byte{0, 0})), codeFrameError},
		{"7.1", "CANCEL_PUSH cut short", onControlStream(frame(frameCancelPush, []byte{0x40})), codeFrameError},
		{"7.1", "SETTINGS cut within a setting", func(c *rawConn) { c.openUni(streamControl, frame(frameSettings, []byte{0x21})) }, codeFrameError},
		{"7.2.1", "DATA on the control stream", onControlStream(dataFrame("x")), codeFrameUnexpected},
		{"7.2.2", "HEADERS on the control stream", onControlStream(getHeaders), codeFrameUnexpected},
		{"7.2.3", "CANCEL_PUSH on a request stream", onRequestStream(frame(frameCancelPush, varints(0)), getHeaders), codeFrameUnexpected},
		{"7.2.3", "CANCEL_PUSH of what was never promised", onControlStream(frame(frameCancelPush, varints(0))), codeIDError},
		{"7.2.4", "SETTINGS on a request stream", onRequestStream(frame(frameSettings, nil), getHeaders), codeFrameUnexpected},
		{"7.2.4", "SETTINGS twice", onControlStream(frame(frameSettings, nil)), codeFrameUnexpected},
		{"7.2.4", "a setting twice", sendSettings(0x21, 0, 0x21, 0), codeSettingsError},
		{"7.2.5", "PUSH_PROMISE on a request stream", onRequestStream(frame(framePushPromise, varints(0))), codeFrameUnexpected},
		{"7.2.5", "PUSH_PROMISE on the control stream", onControlStream(frame(framePushPromise, varints(0))), codeFrameUnexpected},
		{"7.2.6", "GOAWAY on a request stream", onRequestStream(frame(frameGoaway, varints(0)), getHeaders), codeFrameUnexpected},
		{"7.2.7", "MAX_PUSH_ID on a request stream", onRequestStream(frame(frameMaxPushID, varints(0)), getHeaders), codeFrameUnexpected},
		{"7.2.7", "MAX_PUSH_ID goes down", onControlStream(frame(frameMaxPushID, varints(4)), frame(frameMaxPushID, varints(3))), codeIDError},
		{"RFC 8441 3", "SETTINGS_ENABLE_CONNECT_PROTOCOL of 2", sendSettings(settingExtendedConnect, 2), codeSettingsError},

		{"RFC 9204 2.2", "required insert count", sendSection(0x01, 0x00, 0xd1), codeDecompressionFailed},
		{"RFC 9204 2.2", "a dynamic line", sendSection(0x00, 0x00, 0x80), codeDecompressionFailed},
		{"RFC 9204 2.2", "a dynamic name", sendSection(0x00, 0x00, 0x40, 0x00), codeDecompressionFailed},
		{"RFC 9204 2.2", "a dynamic line after the base", sendSection(0x00, 0x00, 0x10), codeDecompressionFailed},
		{"RFC 9204 2.2", "a dynamic name after the base", sendSection(0x00, 0x00, 0x00, 0x00), codeDecompressionFailed},
		{"RFC 9204 2.2", "a field section without lines or prefix", sendSection(), codeDecompressionFailed},
		{"RFC 9204 2.2", "trailers that cannot be decoded", onRequestStream(postHeaders, frame(frameHeaders, []byte{0, 0, 0x80})), codeDecompressionFailed},
		{"RFC 9204 3.1", "a static line that there is not", sendSection(0x00, 0x00, 0xff, 36), codeDecompressionFailed},
		{"RFC 9204 3.1", "a static name that there is not", sendSection(0x00, 0x00, 0x5f, 84, 0x00), codeDecompressionFailed},
		{"RFC 9204 4.1.1", "an integer beyond 62 bits", sendSection(0x00, 0x00, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f), codeDecompressionFailed},
		{"RFC 9204 4.1.2", "a string longer than the section", sendSection(0x00, 0x00, 0x51, 0x05, 'a'), codeDecompressionFailed},
		{"RFC 9204 4.1.2", "invalid Huffman code", sendSection(0x00, 0x00, 0x51, 0x84, 0xff, 0xff, 0xff, 0xff), codeDecompressionFailed},
		{"RFC 9204 4.2", "a second encoder stream", func(c *rawConn) { onEncoderStream()(c); onEncoderStream()(c) }, codeStreamCreationError},
		{"RFC 9204 4.2", "a second decoder stream", func(c *rawConn) { onDecoderStream()(c); onDecoderStream()(c) }, codeStreamCreationError},
		{"RFC 9204 4.2", "encoder stream closed", func(c *rawConn) { _ = c.openUni(streamEncoder).Close() }, codeClosedCriticalStream},
		{"RFC 9204 4.2", "decoder stream closed", func(c *rawConn) { _ = c.openUni(streamDecoder).Close() }, codeClosedCriticalStream},
		{"RFC 9204 4.3.1", "a capacity beyond what was allowed", onEncoderStream(0x21), codeEncoderStreamError},
		{"RFC 9204 4.3.1", "a capacity beyond 62 bits", onEncoderStream(0x3f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f), codeEncoderStreamError},
		{"RFC 9204 4.3.2", "an insert with a static name", onEncoderStream(0xc0, 0x00), codeEncoderStreamError},
		{"RFC 9204 4.3.3", "an insert with a literal name", onEncoderStream(0x41, 'a', 0x00), codeEncoderStreamError},
		{"RFC 9204 4.3.4", "a duplicate", onEncoderStream(0x00), codeEncoderStreamError},
		{"RFC 9204 4.4.1", "an acknowledgement of a section without references", onDecoderStream(0x80), codeDecoderStreamError},
		{"RFC 9204 4.4.2", "a cancellation of a stream beyond 62 bits", onDecoderStream(0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f), codeDecoderStreamError},
		{"RFC 9204 4.4.3", "an increment of 0", onDecoderStream(0x00), codeDecoderStreamError},
		{"RFC 9204 4.4.3", "an increment beyond what was inserted", onDecoderStream(0x01), codeDecoderStreamError},
		{"RFC 9204 4.5.1", "a negative base", sendSection(0x00, 0x80, 0xd1), codeDecompressionFailed},

		{"RFC 9218 7.2", "PRIORITY_UPDATE on a request stream", onRequestStream(frame(framePriorityRequest, varints(0)), getHeaders), codeFrameUnexpected},
		{"RFC 9218 7.2", "PRIORITY_UPDATE without an identifier", onControlStream(frame(framePriorityRequest, nil)), codeFrameError},
		{"RFC 9218 7.2", "PRIORITY_UPDATE of a stream that is no request", onControlStream(frame(framePriorityRequest, varints(1))), codeIDError},
		{"RFC 9218 7.2", "PRIORITY_UPDATE beyond the streams allowed", onControlStream(frame(framePriorityRequest, varints(1<<20))), codeIDError},
		{"RFC 9218 7.2", "PRIORITY_UPDATE of a push", onControlStream(frame(framePriorityPush, varints(0))), codeIDError},
	}
	for _, id := range []uint64{0x0, 0x2, 0x3, 0x4, 0x5} {
		cases = append(cases, connectionErrorCase{"7.2.4.1", fmt.Sprintf("setting %#x of HTTP/2", id), sendSettings(id, 0), codeSettingsError})
	}
	for _, kind := range []uint64{0x2, 0x6, 0x8, 0x9} {
		cases = append(cases,
			connectionErrorCase{"7.2.8", fmt.Sprintf("frame %#x of HTTP/2 on a request stream", kind), onRequestStream(frame(kind, nil), getHeaders), codeFrameUnexpected},
			connectionErrorCase{"7.2.8", fmt.Sprintf("frame %#x of HTTP/2 in a body", kind), onRequestStream(postHeaders, frame(kind, nil)), codeFrameUnexpected},
			connectionErrorCase{"7.2.8", fmt.Sprintf("frame %#x of HTTP/2 on the control stream", kind), onControlStream(frame(kind, nil)), codeFrameUnexpected})
	}
	return cases
}

func TestConnectionErrors(t *testing.T) {
	e := start(t, setup{handler: echoRequest})
	for _, tt := range connectionErrorCases() {
		t.Run(tt.section+" "+tt.name, func(t *testing.T) {
			before := e.stats.ConnectionErrors.Load()
			c := newRawConn(t, e.dial())
			tt.do(c)
			c.wantClosed(tt.code)
			eventually(t, "its count", func() bool { return e.stats.ConnectionErrors.Load() == before+1 })
		})
	}
}

// streamErrorCase is a request that must be reset with code, while the connection stays open.
type streamErrorCase struct {
	section, name string
	request       [][]byte
	code          quic.StreamErrorCode
}

// getWith returns a GET request with extra headers, given as pairs of name and value.
func getWith(pairs ...string) [][]byte {
	var more []message.Field
	for i := 0; i < len(pairs); i += 2 {
		more = append(more, message.Field{Name: pairs[i], Value: pairs[i+1]})
	}
	return [][]byte{headersFrame(getFields("/h/", more...)...)}
}

// requestWithOnly returns a request with exactly the given pairs of name and value.
func requestWithOnly(pairs ...string) [][]byte {
	var fields []message.Field
	for i := 0; i < len(pairs); i += 2 {
		fields = append(fields, message.Field{Name: pairs[i], Value: pairs[i+1]})
	}
	return [][]byte{headersFrame(fields...)}
}

func postWithLength(length string, frames ...[]byte) [][]byte {
	return append([][]byte{headersFrame(requestFields("POST", "/h/read", message.Field{Name: "content-length", Value: length})...)}, frames...)
}

func streamErrorCases() []streamErrorCase {
	const m, s, a, p = ":method", ":scheme", ":authority", ":path"
	cases := []streamErrorCase{
		{"4.1", "a stream without a request", nil, codeRequestIncomplete},
		{"4.1", "a stream of unknown frames only", [][]byte{frame(0x21, []byte("x"))}, codeRequestIncomplete},
		{"4.1.2", "content-length above the body", postWithLength("5", dataFrame("four")), codeMessageError},
		{"4.1.2", "content-length below the body", postWithLength("3", dataFrame("four")), codeMessageError},
		{"4.1.2", "content-length below the body of two frames", postWithLength("7", dataFrame("four"), dataFrame("four")), codeMessageError},
		{"4.1.2", "content-length without a body", getWith("content-length", "5"), codeMessageError},
		{"4.1.2", "content-length that is no number", getWith("content-length", "+5"), codeMessageError},
		{"4.1.2", "content-length empty", getWith("content-length", ""), codeMessageError},
		{"4.1.2", "content-length list", getWith("content-length", "0, 0"), codeMessageError},
		{"4.1.2", "content-length beyond 63 bits", getWith("content-length", "9999999999999999999"), codeMessageError},
		{"4.1.2", "two differing content-lengths", getWith("content-length", "0", "content-length", "1"), codeMessageError},
		{"4.1.2", "two content-lengths", getWith("content-length", "0", "content-length", "0"), codeMessageError},
		{"4.2", "upper case in a name", getWith("Accept", "x"), codeMessageError},
		{"4.2", "upper case at the end of a name", getWith("accepT", "x"), codeMessageError},
		{"4.2", "an empty name", getWith("", "x"), codeMessageError},
		{"4.2", "a space in a name", getWith("a b", "x"), codeMessageError},
		{"4.2", "a colon in a name", getWith("a:b", "x"), codeMessageError},
		{"4.2", "a byte beyond ASCII in a name", getWith("a\xe9", "x"), codeMessageError},
		{"4.2", "connection", getWith("connection", "close"), codeMessageError},
		{"4.2", "keep-alive", getWith("keep-alive", "5"), codeMessageError},
		{"4.2", "proxy-connection", getWith("proxy-connection", "close"), codeMessageError},
		{"4.2", "transfer-encoding", getWith("transfer-encoding", "chunked"), codeMessageError},
		{"4.2", "upgrade", getWith("upgrade", "h2c"), codeMessageError},
		{"4.2", "te other than trailers", getWith("te", "gzip"), codeMessageError},
		{"4.3", "an unknown pseudo-header field", getWith(":secret", "x"), codeMessageError},
		{"4.3", "a pseudo-header field of responses", getWith(":status", "200"), codeMessageError},
		{"4.3", "a pseudo-header field after a regular one", requestWithOnly(m, "GET", s, "https", a, "edge.test", "accept", "x", p, "/h/"), codeMessageError},
		{"4.3", "a pseudo-header field in trailers", [][]byte{postHeaders, headersFrame(message.Field{Name: p, Value: "/"})}, codeMessageError},
		{"4.3", "a connection-specific field in trailers", [][]byte{postHeaders, headersFrame(message.Field{Name: "connection", Value: "close"})}, codeMessageError},
		{"4.3", "content-length in trailers", [][]byte{postHeaders, headersFrame(message.Field{Name: "content-length", Value: "0"})}, codeMessageError},
		{"4.3", "host in trailers", [][]byte{postHeaders, headersFrame(message.Field{Name: "host", Value: "edge.test"})}, codeMessageError},
		{"4.3", "upper case in trailers", [][]byte{postHeaders, headersFrame(message.Field{Name: "Sum", Value: "1"})}, codeMessageError},
		{"4.3.1", "no method", requestWithOnly(s, "https", a, "edge.test", p, "/h/"), codeMessageError},
		{"4.3.1", "no scheme", requestWithOnly(m, "GET", a, "edge.test", p, "/h/"), codeMessageError},
		{"4.3.1", "no path", requestWithOnly(m, "GET", s, "https", a, "edge.test"), codeMessageError},
		{"4.3.1", "an empty path", requestWithOnly(m, "GET", s, "https", a, "edge.test", p, ""), codeMessageError},
		{"4.3.1", "two methods", getWith(m, "GET"), codeMessageError},
		{"4.3.1", "two methods at the front", requestWithOnly(m, "GET", m, "GET", s, "https", a, "edge.test", p, "/h/"), codeMessageError},
		{"4.3.1", "two schemes", requestWithOnly(m, "GET", s, "https", s, "https", a, "edge.test", p, "/h/"), codeMessageError},
		{"4.3.1", "two paths", requestWithOnly(m, "GET", s, "https", a, "edge.test", p, "/h/", p, "/h/"), codeMessageError},
		{"4.3.1", "two authorities", requestWithOnly(m, "GET", s, "https", a, "edge.test", a, "edge.test", p, "/h/"), codeMessageError},
		{"4.3.1", "a method that is no token", requestWithOnly(m, "G T", s, "https", a, "edge.test", p, "/h/"), codeMessageError},
		{"4.3.1", "an empty host", requestWithOnly(m, "GET", s, "https", p, "/h/", "host", ""), codeMessageError},
		{"4.3.1", "two hosts", getWith("host", "edge.test", "host", "edge.test"), codeMessageError},
		{"4.4", "CONNECT with a path", requestWithOnly(m, "CONNECT", a, "edge.test:443", p, "/h/"), codeMessageError},
		{"4.4", "CONNECT with a scheme", requestWithOnly(m, "CONNECT", a, "edge.test:443", s, "https"), codeMessageError},
		{"4.4", "CONNECT without authority", requestWithOnly(m, "CONNECT"), codeMessageError},
		{"RFC 9220 3", "extended CONNECT without a path", requestWithOnly(m, "CONNECT", ":protocol", "websocket", s, "https", a, "edge.test"), codeMessageError},
		{"RFC 9220 3", "extended CONNECT without authority", requestWithOnly(m, "CONNECT", ":protocol", "websocket", s, "https", p, "/h/"), codeMessageError},
		{"RFC 9220 3", ":protocol without CONNECT", requestWithOnly(m, "GET", ":protocol", "websocket", s, "https", a, "edge.test", p, "/h/"), codeMessageError},
	}
	for _, value := range []string{"a\x00b", "a\nb", "a\rb", "a\x1fb", "a\x7fb", " a", "a ", "\ta"} {
		cases = append(cases, streamErrorCase{"10.3", fmt.Sprintf("value %q", value), getWith("x", value), codeMessageError})
	}
	return cases
}

func TestStreamErrors(t *testing.T) {
	e := start(t, setup{handler: echoRequest})
	c := newRawConn(t, e.dial())
	for _, tt := range streamErrorCases() {
		t.Run(tt.section+" "+tt.name, func(t *testing.T) {
			before := e.stats.StreamErrors.Load()
			c.t = t
			c.sendRequest(tt.request...).wantReset(tt.code)
			eventually(t, "its count", func() bool { return e.stats.StreamErrors.Load() == before+1 })
		})
	}
	c.t = t
	c.wantAlive()
}
