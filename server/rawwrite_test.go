package server

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestRawWriterBlocksUntilTheDeadline(t *testing.T) {
	dialed, accepted := acceptOne(t)
	body := make([]byte, 16<<20) // more than the socket buffers hold
	rand.Read(body)
	w := newRawWriter(accepted)
	accepted.SetWriteDeadline(time.Now().Add(50 * time.Millisecond))
	n, err := w.Write(body)
	if timeout, ok := errors.AsType[net.Error](err); !ok || !timeout.Timeout() || !errors.Is(err, os.ErrDeadlineExceeded) || n == len(body) {
		t.Fatalf("without a reader: %d bytes, %v", n, err)
	}
	received := make(chan []byte, 1)
	go func() { b, _ := io.ReadAll(dialed); received <- b }()
	accepted.SetWriteDeadline(time.Time{})
	if rest, err := w.Write(body[n:]); err != nil || n+rest != len(body) {
		t.Fatalf("with a reader: %d of %d bytes, %v", rest, len(body)-n, err)
	}
	accepted.Close()
	if !bytes.Equal(<-received, body) {
		t.Error("the bytes differ")
	}
	if _, err := w.Write(body); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

func TestRawWriterReportsAReset(t *testing.T) {
	dialed, accepted := acceptOne(t)
	go func() {
		dialed.Read(make([]byte, 1))
		dialed.Close() // with unread bytes
	}()
	if _, err := newRawWriter(accepted).Write(make([]byte, 16<<20)); !errors.Is(err, unix.ECONNRESET) && !errors.Is(err, unix.EPIPE) {
		t.Errorf("got %v", err)
	}
}
