package h2

import (
	"bytes"
	"net/http"
	"strconv"
	"testing"
	"testing/synctest"

	"golang.org/x/net/http2"
)

// The last bytes of a body wait for the end of the stream, which saves a write, unless the handler flushes.
func TestFinalDataAndEndStreamUseOneWrite(t *testing.T) {
	for _, flush := range []bool{false, true} {
		const size = 2 * writeBufferBytes
		var proceed chan struct{}
		handler := func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", strconv.Itoa(size))
			w.Write(bytes.Repeat([]byte("x"), size))
			if flush {
				http.NewResponseController(w).Flush()
			}
			<-proceed
		}
		runInSynctest(t, setup{handler: handler}, func(t *testing.T, e *testServer) {
			proceed = make(chan struct{})
			w := e.dial(t)
			readUntil(w, func(f *http2.SettingsFrame) bool { return f.IsAck() })
			w.get(1, "/")
			received := make(chan int, 1)
			go func() { received <- len(readUntil(w, func(*http2.DataFrame) bool { return true }).Data()) }()
			synctest.Wait()
			if early := len(received) > 0; early != flush {
				t.Errorf("flush %v: the body was sent before the handler returned: %v", flush, early)
			}
			close(proceed)
			if n := <-received; n != size {
				t.Errorf("%d bytes", n)
			}
			readUntil(w, (*http2.DataFrame).StreamEnded)
		})
	}
}
