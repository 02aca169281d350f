package h2

import (
	"bytes"
	"crypto/tls"
	"net/http"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// curl 7.88 reports a stream error instead of the status if the response and its reset share a TLS
// record.
func TestAnEarlyResponseAndItsResetUseSeparateRecords(t *testing.T) {
	e := start(t, setup{handler: func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "too large", http.StatusRequestEntityTooLarge)
	}})
	for _, path := range []string{"/handler", "/bad path"} {
		c, err := tls.Dial("tcp", e.httpsAddr, &tls.Config{RootCAs: e.roots, NextProtos: []string{"h2"}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(testTimeout))
		var block bytes.Buffer
		encoder := hpack.NewEncoder(&block)
		for _, f := range [][2]string{{":method", "POST"}, {":scheme", "https"}, {":authority", "a.test"}, {":path", path}} {
			_ = encoder.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]})
		}
		request := appendHeader([]byte(preface), 0, kindSettings, 0, 0)
		request = append(appendHeader(request, block.Len(), kindHeaders, flagEndHeaders, 1), block.Bytes()...)
		if _, err := c.Write(request); err != nil {
			t.Fatal(err)
		}
		endRecord, resetRecord := 0, 0
		for record, b := 1, make([]byte, 32<<10); resetRecord == 0; record++ {
			n, err := c.Read(b) // returns one record
			if err != nil {
				t.Fatal(path, err)
			}
			for rest := b[:n]; len(rest) > 0; {
				h := parseHeader(rest)
				if h.stream == 1 && h.has(flagEndStream) {
					endRecord = record
				} else if http2.FrameType(h.kind) == http2.FrameRSTStream {
					resetRecord = record
				}
				rest = rest[headerSize+h.length:]
			}
		}
		if endRecord == 0 || endRecord == resetRecord {
			t.Errorf("%s: the response ends in record %d, and the reset is in record %d", path, endRecord, resetRecord)
		}
	}
}
