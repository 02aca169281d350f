package origin

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/listen"
)

// pipeOrigin is a simulated network with one server, which calls the function for each connection.
type pipeOrigin func(net.Conn)

func (pipeOrigin) Open(listen.Key) (any, error) { return nil, os.ErrInvalid }

func (serve pipeOrigin) Dialer(*net.Dialer) listen.DialFunc {
	return func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go serve(far)
		return near, nil
	}
}

// breaksUploads returns an HTTP/1.1 origin that sends early, reads for three seconds, sends late, and closes.
func breaksUploads(early, late string) Config {
	serve := func(conn net.Conn) {
		defer conn.Close()
		r := bufio.NewReader(conn)
		r.ReadString('\n')
		go io.Copy(io.Discard, r)
		if early != "" {
			io.WriteString(conn, early)
		}
		sleep(3 * time.Second)
		if late != "" {
			io.WriteString(conn, late)
		}
	}
	return Config{URL: "http://192.0.2.1", Sockets: &listen.Sockets{Simulated: pipeOrigin(serve)}}
}

// resetsUploads returns an HTTP/2 origin that reads for three seconds, and then calls end.
func resetsUploads(t *testing.T, end func(http.ResponseWriter)) Config {
	server := &http.Server{Protocols: new(http.Protocols)}
	server.Protocols.SetUnencryptedHTTP2(true)
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		go io.Copy(io.Discard, r.Body)
		sleep(3 * time.Second)
		end(w)
	})
	t.Cleanup(func() { server.Close() })
	serve := func(conn net.Conn) { server.Serve(&oneConnListener{conn: conn}) }
	return Config{URL: "http://192.0.2.1", Protocol: "h2", Sockets: &listen.Sockets{Simulated: pipeOrigin(serve)}}
}

// failuresAfterUpload sends a byte of an upload after each pause, and returns the endpoint's failures at its end.
func failuresAfterUpload(f *fixture, contentType string, length int64, pause time.Duration) uint64 {
	source, client := io.Pipe()
	done := make(chan struct{})
	defer close(done)
	go func() {
		defer client.Close()
		for {
			client.Write([]byte{0})
			select {
			case <-done:
				return
			case <-time.After(pause):
			}
		}
	}()
	r := f.request(f.t.Context(), http.MethodPost, "/", source)
	r.ContentLength = length
	r.Header.Set("Content-Type", contentType)
	if resp, err := f.RoundTrip(r); err == nil {
		io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
	}
	source.Close()
	return f.endpointState().Failures
}

func TestStalledUploadIsNoFailure(t *testing.T) {
	const steady, stalled = 700 * time.Millisecond, time.Hour
	h1 := func(early, late string) func(*testing.T) Config {
		return func(*testing.T) Config { return breaksUploads(early, late) }
	}
	reset := func(t *testing.T) Config {
		return resetsUploads(t, func(http.ResponseWriter) { panic(http.ErrAbortHandler) })
	}
	unavailable := func(t *testing.T) Config {
		return resetsUploads(t, func(w http.ResponseWriter) { w.Header().Set("Grpc-Status", "14") })
	}
	for name, tt := range map[string]struct {
		origin          func(*testing.T) Config
		contentType     string
		length          int64
		readAheadIsFull bool
		wantIfStalled   uint64
	}{
		"closed":               {origin: h1("", ""), length: 2 * readAheadMax},
		"chunked":              {origin: h1("", ""), length: -1},
		"small, but streamed":  {origin: h1("", ""), length: readAheadMax, readAheadIsFull: true},
		"504 from a proxy":     {origin: h1("", "HTTP/1.1 504 Timeout\r\nContent-Length: 0\r\n\r\n"), length: -1},
		"closed in a response": {origin: h1("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n", ""), length: -1},
		"reset":                {origin: reset, length: -1},
		"reset gRPC call":      {origin: reset, contentType: "application/grpc", length: -1},
		"gRPC's UNAVAILABLE":   {origin: unavailable, contentType: "application/grpc", length: -1, wantIfStalled: 1},
	} {
		for pause, wantFailures := range map[time.Duration]uint64{steady: 1, stalled: tt.wantIfStalled} {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, tt.origin(t))
				if tt.readAheadIsFull {
					(*f.upstreams.Load())["o"].readAheadTotal.Store(readAheadTotalMax)
				}
				got := failuresAfterUpload(f, tt.contentType, tt.length, pause)
				want(t, name+": failures with pauses of "+pause.String(), got, wantFailures)
			})
		}
	}
}

func TestEarlierStallExcusesNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, breaksUploads("", ""))
		source, client := io.Pipe()
		time.AfterFunc(1500*time.Millisecond, func() { client.Close() })
		_, err := f.do(http.MethodPost, "/", source)
		wantKind(t, "the upload", err, KindTerminated)
		want(t, "failures", f.endpointState().Failures, 1)
	})
}
