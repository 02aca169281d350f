package e2e

import (
	"context"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"edgecdn/internal/testseed"
)

// Random bytes, half-closed connections and killed clients neither crash a node nor leak its resources.
func TestGarbage(t *testing.T) {
	full(t)
	v := newAttackTarget(t, 50)
	goroutines := metricSum(t, v.node, "go_goroutines")
	seed := testseed.For(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i, send := range []func(*rand.Rand){
		func(r *rand.Rand) { sendGarbageTCP(v.http, r, "") },
		func(r *rand.Rand) { sendGarbageTCP(v.http, r, "GET / HTTP/1.1\r\nHost: a.test\r\n") },
		func(r *rand.Rand) {
			sendGarbageTCP(v.http, r, "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n")
		},
		func(r *rand.Rand) { sendGarbageTCP(v.https, r, "") },
		func(r *rand.Rand) { sendGarbageTCP(v.https, r, "\x16\x03\x01\x00\xff\x01\x00\x00\xfb\x03\x03") },
		func(r *rand.Rand) {
			sendGarbageTLS(ctx, v, r, "h2", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")
		},
		func(r *rand.Rand) { sendGarbageTLS(ctx, v, r, "h2", "") },
		func(r *rand.Rand) { sendGarbageTLS(ctx, v, r, "http/1.1", "") },
		func(r *rand.Rand) { sendGarbageUDP(t, v.https, r, "") },
		func(r *rand.Rand) { sendGarbageUDP(t, v.https, r, "\xc3\x00\x00\x00\x01\x08") },
		func(r *rand.Rand) { sendGarbageUDP(t, v.https, r, "\x43") },
	} {
		r := rand.New(rand.NewPCG(seed, uint64(i)))
		wg.Go(func() {
			for range 40 {
				send(r)
			}
		})
	}
	wg.Wait()
	killClients(t, v)
	for _, protocol := range everyProtocol {
		c := newClient(t, v.node, protocol)
		c.get(t, v.smallTarget).want(t, 200, hitPattern)
		closeClient(c)
	}
	awaitBaseline(t, v.node, goroutines)
}

func randomGarbage(r *rand.Rand) []byte {
	b := make([]byte, 1+r.IntN(1200))
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// sendGarbageTCP sends first and then random bytes. At random, it half-closes and reads the response,
// and it ends with either a normal close or a reset.
func sendGarbageTCP(address string, r *rand.Rand, first string) {
	conn, err := net.DialTimeout("tcp", address, waitTimeout)
	if err != nil {
		return
	}
	writeGarbage(conn, r, first)
	if r.IntN(2) == 0 {
		conn.(*net.TCPConn).SetLinger(0)
	}
	conn.Close()
}

func writeGarbage(conn net.Conn, r *rand.Rand, first string) {
	conn.SetDeadline(time.Now().Add(waitTimeout))
	io.WriteString(conn, first)
	conn.Write(randomGarbage(r))
	if closer, ok := conn.(interface{ CloseWrite() error }); ok && r.IntN(3) == 0 {
		closer.CloseWrite()
		io.Copy(io.Discard, conn)
	}
}

func sendGarbageTLS(ctx context.Context, v *attackTarget, r *rand.Rand, protocol, first string) {
	conn, err := dialTLS(ctx, v.node, v.tls, protocol)
	if err != nil {
		return
	}
	writeGarbage(conn, r, first)
	if tcp, ok := conn.(*tls.Conn).NetConn().(*net.TCPConn); ok {
		tcp.Close() // without a TLS close_notify
	}
}

func sendGarbageUDP(t *testing.T, address string, r *rand.Rand, first string) {
	conn, err := net.Dial("udp", address)
	if err != nil {
		t.Error(err)
		return
	}
	defer conn.Close()
	for range 20 {
		conn.Write(append([]byte(first), randomGarbage(r)...)) // may be lost
	}
}

// killClients starts client programs and kills them in the middle of their downloads.
func killClients(t *testing.T, v *attackTarget) {
	t.Helper()
	long := scriptedResponseTarget("size", "50MB", "chunks", "5000", "chunk_delay", "20ms", "header", "Cache-Control:no-store")
	for _, tt := range []struct {
		program string
		args    []string
	}{
		{"curl", []string{"-sN", "http://" + v.http + long}},
		{"curl", []string{"-skN", "--http2", "https://" + v.https + long}},
		{"nghttp", []string{"-ny", "-m20", "https://" + v.https + long}},
		{"h2load", []string{"-n1000000", "-c20", "-m10", "https://" + v.https + v.bigTarget}},
		{"h2load", []string{"--h1", "-n1000000", "-c20", "http://" + v.http + v.bigTarget}},
	} {
		if _, err := exec.LookPath(tt.program); err != nil {
			t.Logf("SKIPPED: killing %s, which is not installed", tt.program)
			continue
		}
		before := metricSum(t, v.node, "edge_response_body_bytes_total")
		cmd := exec.Command(tt.program, tt.args...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		// Bytes are counted only when a response ends, so detect a long response by its running
		// handler.
		eventually(t, tt.program+" is served", func() bool {
			return metricSum(t, v.node, "edge_handlers") > 0 || metricSum(t, v.node, "edge_response_body_bytes_total") > before
		})
		cmd.Process.Kill()
		cmd.Wait()
		eventually(t, "nothing is done for a client that is gone", func() bool { return metricSum(t, v.node, "edge_handlers") == 0 })
	}
}
