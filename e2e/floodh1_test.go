package e2e

import (
	"context"
	"io"
	"net"
	"strings"
	"time"
)

func attacksHTTP1() []attack {
	trickle := func(first, more string) func(context.Context, *attackTarget) {
		return func(ctx context.Context, v *attackTarget) {
			v.holdConnections(ctx, func() (func() error, func()) { return dialHTTPAndSend(v, first, more) })
		}
	}
	return []attack{
		{"h1: headers that never end", trickle("GET / HTTP/1.1\r\nHost: a.test\r\n", "X: y\r\n"), "header_timeout", "h1"},
		{"h1: bodies that never end", trickle("POST /_origin/upload HTTP/1.1\r\nHost: a.test\r\nContent-Length: 100000\r\n\r\n", "x"), "min_rate", "h1"},
		{"h1: responses that nobody reads", trickle(strings.Repeat("GET /video/1MB.bin HTTP/1.1\r\nHost: a.test\r\n\r\n", 20), ""), "", ""},
		{"h1: pipelines that nobody reads", pipeliningAttack(false), "", ""},
		{"h1: pipelines", pipeliningAttack(true), "pipelined", "h1"},
		{"h1: requests for nothing", repeatedRequestAttack("GET / HTTP/1.1\r\n\r\n"), "", ""},
		{"TLS: handshakes that never end", func(ctx context.Context, v *attackTarget) {
			v.holdConnections(ctx, func() (func() error, func()) { return dialAndSend(v.https, "\x16\x03\x01\x02\x00\x01\x00", "\x00") })
		}, "", ""},
	}
}

func dialHTTPAndSend(v *attackTarget, first, more string) (write func() error, closeConn func()) {
	return dialAndSend(v.http, first, more)
}

// dialAndSend opens a connection and sends first. It returns a function that sends more and one that
// closes the connection, or nils on failure.
func dialAndSend(address, first, more string) (write func() error, closeConn func()) {
	conn, err := net.DialTimeout("tcp", address, waitTimeout)
	if err != nil {
		return nil, nil
	}
	_ = conn.(*net.TCPConn).SetReadBuffer(4096) // so that the kernel buffers little of the response
	if _, err := io.WriteString(conn, first); err != nil {
		conn.Close()
		return nil, nil
	}
	return func() error {
		conn.SetWriteDeadline(time.Now().Add(time.Second))
		_, err := io.WriteString(conn, more)
		return err
	}, func() { conn.Close() }
}

// pipeliningAttack returns an attack that sends many requests without waiting for responses.
func pipeliningAttack(read bool) func(context.Context, *attackTarget) {
	return func(ctx context.Context, v *attackTarget) {
		conn, err := net.DialTimeout("tcp", v.http, waitTimeout)
		if err != nil {
			return
		}
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		conn.SetDeadline(time.Now().Add(5 * time.Second))
		done := make(chan struct{})
		go func() {
			defer close(done)
			if read {
				io.Copy(io.Discard, conn)
			}
		}()
		requests := strings.Repeat("GET "+v.smallTarget+" HTTP/1.1\r\nHost: a.test\r\n\r\n", 100)
		for range 200 {
			if _, err := io.WriteString(conn, requests); err != nil {
				break
			}
		}
		conn.Close()
		<-done
	}
}

// repeatedRequestAttack returns an attack that sends request repeatedly, each time on a new connection.
func repeatedRequestAttack(request string) func(context.Context, *attackTarget) {
	return func(ctx context.Context, v *attackTarget) {
		for range 50 {
			conn, err := net.DialTimeout("tcp", v.http, waitTimeout)
			if err != nil || ctx.Err() != nil {
				return
			}
			conn.SetDeadline(time.Now().Add(5 * time.Second))
			io.WriteString(conn, request)
			io.Copy(io.Discard, conn)
			conn.Close()
		}
	}
}
