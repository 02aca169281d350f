package relay

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

func TestKindOf(t *testing.T) {
	for _, tt := range []struct {
		status      int
		contentType string
		grpc        bool
		want        Kind
	}{
		{101, "", false, WebSocket},
		{200, "Text/Event-Stream; charset=utf-8", false, Events},
		{200, "text/event-streams", false, 0},
		{503, "text/event-stream", false, 0},
		{200, "application/grpc", true, GRPC},
		{200, "application/grpc+json", true, GRPC},
		{200, "application/grpc", false, 0},
		{200, "application/grpc-web+proto", true, 0},
		{200, "text/html", true, 0},
	} {
		if got := KindOf(tt.status, tt.contentType, tt.grpc); got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
	if !AcceptsEvents("application/json, text/event-stream;q=0.9") || AcceptsEvents("*/*") {
		t.Error("Accept is misread")
	}
}

// At whatever offset a drain starts, the stream stops at the end of the current message.
func TestDrainStopsAtTheNextBoundary(t *testing.T) {
	for name, tt := range map[string]struct {
		scanner  func() scanner
		messages []string
	}{
		"frames": {func() scanner { return new(frameScanner) }, []string{
			"\x89\x00", "\x01\x02hi", "\x80\x7e\x01\x00" + strings.Repeat("\x88", 256), "\x82\x7f\x00\x00\x00\x00\x00\x00\x00\x03abc", "\x81\x81maskx", "\x8a\x00"}},
		"events": {func() scanner { return new(eventScanner) }, []string{
			"data: a\n\n", ": ping\n", "id: 1\r\n: note\r\ndata: b\r\n\n", "data\r\r", "data: " + strings.Repeat("x", lineBytesMax) + "\n\n"}},
		"grpc": {func() scanner { return new(messageScanner) }, []string{
			"\x00\x00\x00\x00\x00", "\x01\x00\x00\x01\x00" + strings.Repeat("\x00", 256), "\x00\x00\x00\x00\x01x"}},
	} {
		stream := strings.Join(tt.messages, "")
		for at := range len(stream) {
			want := ""
			for i := 0; len(want) < at; i++ {
				want += tt.messages[i]
			}
			var got bytes.Buffer
			w := &drainWriter{to: &got, scanner: tt.scanner(), onStop: func() { got.WriteString("STOP") }}
			io.WriteString(w, stream[:at])
			w.drain()
			io.WriteString(w, stream[at:])
			if got.String() != want+"STOP" {
				t.Fatalf("%s: drain after %d bytes: got %q, want %q", name, at, &got, want)
			}
		}
	}
}

func TestUpload(t *testing.T) {
	const message = "\x00\x00\x00\x00\x04four"
	for body, want := range map[string]Code{
		"":                                    0,
		strings.Repeat(message, 100):          0,
		message + "\x00\x00\x00\x00\x05five!": ResourceExhausted,
		"\x00\xff\xff\xff\xff":                ResourceExhausted,
		message + `{"json":1}`:                Internal,
		message[:3]:                           Internal,
		message[:7]:                           Internal,
	} {
		for _, r := range []io.Reader{strings.NewReader(body), iotest.OneByteReader(strings.NewReader(body))} {
			got, err := io.ReadAll(&Upload{Body: r, MaxBytes: 4})
			status, _ := errors.AsType[*Status](err)
			if want == 0 && (err != nil || string(got) != body) || want != 0 && (status == nil || status.Code != want) {
				t.Errorf("%.30q: %d bytes, %v; want code %d", body, len(got), err, want)
			}
		}
	}
}

func TestGRPCFields(t *testing.T) {
	for value, want := range map[string]time.Duration{"1S": time.Second, "99999999n": 99999999, "2H": 2 * time.Hour, "99999999H": 0, "-1S": 0, "1s": 0, "S": 0, "": 0} {
		if got, ok := ParseTimeout(value); got != want || ok != (want != 0) {
			t.Errorf("timeout %q: %v, %v", value, got, ok)
		}
	}
	for value, want := range map[string]Code{"0": 0, "16": 16, "17": Unknown, "-1": Unknown, "": Unknown} {
		if got := ParseCode(value); got != want {
			t.Errorf("status %q: %d", value, got)
		}
	}
	if got := (&Status{Internal, "5% ü\r\n"}).Trailers()[1].Value; got != "5%25 %C3%BC%0D%0A" {
		t.Errorf("message %q", got)
	}
}

// halfClosedClient is a client that has finished sending but keeps reading.
type halfClosedClient struct{ bytes.Buffer }

func (*halfClosedClient) Read([]byte) (int, error) { return 0, io.EOF }
func (*halfClosedClient) Close() error             { return nil }

func TestHalfClosedSocketEndsOnlyWhenIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, origin := net.Pipe()
		go func() {
			for range 20 {
				time.Sleep(3 * time.Second)
				io.WriteString(origin, "\x89\x00")
			}
		}()
		client, start := new(halfClosedClient), time.Now()
		CopySocket(t.Context(), t.Context(), client, near)
		if took := time.Since(start); client.Len() != 40 || took > time.Minute+2*socketLinger {
			t.Errorf("%d bytes, ended after %v", client.Len(), took)
		}
	})
}

func TestDrainedSocketEndsWithoutCloseReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, client := net.Pipe()
		origin, _ := net.Pipe()
		drain, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		start := time.Now()
		go CopySocket(t.Context(), drain, near, origin)
		if got, _ := io.ReadAll(client); string(got) != goingAwayFrame || time.Since(start) != time.Hour+socketLinger {
			t.Errorf("%q, closed after %v", got, time.Since(start))
		}
	})
}
