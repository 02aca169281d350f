package origin

// h1_body_test.go reads bodies whose bytes arrive exactly when the test says so.

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
)

// heldConn collects what is written to it, once held is set.
type heldConn struct {
	*net.TCPConn
	held *bytes.Buffer
}

func (c *heldConn) Write(p []byte) (int, error) {
	if c.held == nil {
		return c.TCPConn.Write(p)
	}
	return c.held.Write(p)
}

// manualOrigin is an origin whose responses the test writes to the socket itself.
type manualOrigin struct {
	*fixture
	replies chan *manualReply
}

// manualReply is the origin's side of one request.
type manualReply struct {
	socket *net.TCPConn
	encode func(text string) []byte // returns text as it is sent: with TLS, in records of its own
	close  func()                   // ends the connection properly
	done   chan struct{}
}

func newManualOrigin(t *testing.T, secure bool) *manualOrigin {
	donor := httptest.NewTLSServer(nil)
	donor.Close()
	config := &tls.Config{
		Certificates: donor.TLS.Certificates, CurvePreferences: []tls.CurveID{tls.X25519},
		DynamicRecordSizingDisabled: true,
	}
	replies := make(chan *manualReply)
	cfg := rawOrigin(t, func(_ int, tcp net.Conn, _ *bufio.Reader) {
		socket := &heldConn{TCPConn: tcp.(*net.TCPConn)}
		var conn net.Conn = socket
		if secure {
			conn = tls.Server(socket, config)
		}
		if _, err := http.ReadRequest(bufio.NewReader(conn)); err != nil {
			return
		}
		reply := &manualReply{socket: socket.TCPConn, done: make(chan struct{})}
		reply.encode = func(text string) []byte {
			socket.held = new(bytes.Buffer)
			io.WriteString(conn, text)
			return socket.held.Bytes()
		}
		reply.close = func() {
			socket.held = nil
			conn.Close()
		}
		replies <- reply
		<-reply.done
	})
	cfg.StallTimeout = 10 * time.Second // ends a Read that holds bytes back
	if secure {
		cfg.URL = strings.Replace(cfg.URL, "http:", "https:", 1)
		cfg.CA = writeCAFile(t, donor)
		cfg.Protocol = "http/1.1"
	}
	return &manualOrigin{newFixture(t, cfg), replies}
}

// exchange sends a request, and responds with a header that has the given framing. Then it calls test.
func (o *manualOrigin) exchange(framing string, test func(reply *manualReply, body io.Reader)) {
	responses := make(chan *http.Response, 1)
	go func() {
		resp, err := o.do("GET", "/", nil)
		if err != nil {
			o.t.Error(err)
		}
		responses <- resp
	}()
	reply := receive(o.t, "a request", o.replies)
	defer close(reply.done)
	reply.socket.Write(reply.encode("HTTP/1.1 200 OK\r\nConnection: close\r\n" + framing + "\r\n"))
	resp := receive(o.t, "a response", responses)
	if resp == nil {
		o.t.FailNow()
	}
	defer resp.Body.Close()
	test(reply, resp.Body)
}

const (
	chunkedFraming = "Transfer-Encoding: chunked\r\n"
	splitText      = "ABCDEFG"
)

// splitBody is splitText with its framing, which has no capital letters. TLS sends each part in one record.
type splitBody struct {
	framing string
	parts   []string
}

// encode returns the bytes to send. For each number of them, readable has how much of splitText they deliver.
func (b splitBody) encode(reply *manualReply) (sent []byte, readable []int) {
	delivered := 0
	readable = []int{0}
	for _, part := range b.parts {
		record := reply.encode(part)
		sent = append(sent, record...)
		if len(record) > len(part) { // TLS delivers only whole records
			for range len(record) - 1 {
				readable = append(readable, delivered)
			}
			delivered += countCapitals(part)
			readable = append(readable, delivered)
			continue
		}
		for _, c := range part {
			delivered += countCapitals(string(c))
			readable = append(readable, delivered)
		}
	}
	return sent, readable
}

func countCapitals(text string) (n int) {
	for _, c := range splitText {
		n += strings.Count(text, string(c))
	}
	return n
}

// What has arrived is delivered without waiting for more, and a body that is cut short never looks complete.
func TestBodySplitAtEveryByte(t *testing.T) {
	bodies := map[string]splitBody{
		"length":  {"Content-Length: 7\r\n", []string{"ABC", "DEFG"}},
		"chunked": {chunkedFraming, []string{"3\r\nABC\r\n4;x\r", "\nDEFG\r\n0\r\nt: 1", "\r\n\r\n"}},
		"close":   {"", []string{"ABC", "DEFG"}},
	}
	for _, secure := range []bool{false, true} {
		for name, b := range bodies {
			for _, ending := range []string{"whole", "cut", "reset", "cut before the read", "reset before the read"} {
				if b.framing == "" && strings.HasPrefix(ending, "cut") {
					continue // that is the body's regular end
				}
				t.Run(fmt.Sprintf("%s, %s, TLS %t", name, ending, secure), func(t *testing.T) {
					o := newManualOrigin(t, secure)
					step := 1
					if secure && ending != "whole" && (testing.Short() || testlevel.Race) {
						step = 5 // each position takes a handshake
					}
					for at, length := 0, 1; at < length && !t.Failed(); at += step {
						o.exchange(b.framing, func(reply *manualReply, body io.Reader) {
							length = b.check(t, reply, body, at, ending)
						})
					}
				})
			}
		}
	}
}

// check sends the body up to a position, and then ends it. It returns the number of positions.
func (b splitBody) check(t *testing.T, reply *manualReply, body io.Reader, at int, ending string) int {
	sent, readable := b.encode(reply)
	end := func() {
		if ending == "whole" {
			reply.socket.Write(sent[at:])
			reply.close()
			return
		}
		if strings.HasPrefix(ending, "reset") {
			reply.socket.SetLinger(0)
		}
		reply.socket.Close()
	}
	reply.socket.Write(sent[:at])
	endsFirst := strings.HasSuffix(ending, "before the read")
	if endsFirst {
		end()
	}
	got := make([]byte, 100)
	n, err := io.ReadAtLeast(body, got, readable[at])
	want(t, fmt.Sprintf("text in the first %d bytes (%v)", at, err), string(got[:n]), splitText[:readable[at]])
	if !endsFirst {
		end()
	}
	rest, err := io.ReadAll(body)
	what := fmt.Sprintf("after byte %d", at)
	switch {
	case ending == "whole":
		want(t, what, fmt.Sprint(string(got[:n])+string(rest), " ", err), splitText+" <nil>")
	case strings.HasPrefix(ending, "reset"):
		wantKind(t, what, err, KindTerminated)
	case err == nil || len(rest) > 0:
		t.Errorf("%s: got %q and %v, want only an error", what, rest, err)
	}
	return len(sent)
}

// One Read returns several records or chunks. It leaves the buffer short of full, or callers would not flush it.
func TestBodyReadTakesWhatHasArrived(t *testing.T) {
	const chunk = "5\r\nevent\r\n"
	newManualOrigin(t, true).exchange(chunkedFraming, func(reply *manualReply, body io.Reader) {
		for _, test := range []struct {
			bufferBytes int
			reads       []string
		}{
			{100, []string{"eventeventevent"}},
			{15, []string{"eventeventeven", "t"}},
		} {
			reply.socket.Write(slices.Concat(reply.encode(chunk), reply.encode(chunk), reply.encode(chunk)))
			for _, text := range test.reads {
				got := make([]byte, test.bufferBytes)
				n, err := body.Read(got)
				want(t, fmt.Sprint("a read of ", len(got)), fmt.Sprint(string(got[:n]), " ", err), text+" <nil>")
			}
		}
	})
}

// The caller must get the valid bytes without an error, as if the fault had arrived later.
func TestFaultBehindValidBytesIsReportedByTheNextRead(t *testing.T) {
	newManualOrigin(t, true).exchange(chunkedFraming, func(reply *manualReply, body io.Reader) {
		reply.socket.Write(slices.Concat(reply.encode("2\r\nok\r\n"), reply.encode("?\r\n0\r\n\r\n")))
		got := make([]byte, 100)
		n, err := body.Read(got)
		want(t, "first read", fmt.Sprint(string(got[:n]), " ", err), "ok <nil>")
		for range 2 {
			_, err = body.Read(got)
			wantKind(t, "later read", err, KindTransferCoding)
		}
	})
}

// A wrong Content-Length, or a body where none belongs, must not give one visitor a part of another's response.
func TestSurplusBytesNeverBecomeTheNextResponse(t *testing.T) {
	const surplus = "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nsecret"
	large := "HTTP/1.1 200 OK\r\nContent-Length: 14000\r\n\r\n" + strings.Repeat("a", 14000)
	for name, records := range map[string][]string{
		"after a small body": {"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\na", surplus},
		"after a large body": {large + surplus},
		"after chunks":       {"HTTP/1.1 200 OK\r\n" + chunkedFraming + "\r\n1\r\na\r\n0\r\n\r\n", surplus},
		"after a 204":        {"HTTP/1.1 204 No Content\r\n\r\n", surplus},
	} {
		for _, secure := range []bool{false, true} {
			o := newManualOrigin(t, secure)
			o.answerWith(records...)
			got := o.answerWith("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nown")
			want(t, fmt.Sprint(name, ", TLS ", secure), got, "own")
		}
	}
}

// answerWith sends a request, and returns the body of its response. If the request opens a connection, the origin sends
// records in one write, and keeps the connection open.
func (o *manualOrigin) answerWith(records ...string) string {
	answer := make(chan string, 1)
	go func() { answer <- strings.TrimPrefix(o.postTo("example.com", 0), "200 ") }()
	select {
	case text := <-answer:
		return text
	case reply := <-o.replies:
		o.t.Cleanup(func() { close(reply.done) })
		var all []byte
		for _, record := range records {
			all = append(all, reply.encode(record)...)
		}
		reply.socket.Write(all)
	}
	return receive(o.t, "an answer", answer)
}
