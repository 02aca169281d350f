package main

// layer4_load.go has the clients and the endpoint of the layer 4 topics. A TCP request begins with its
// own length and the length of the response. Datagrams are echoed.

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const layer4BufferBytes = 256 << 10

var layer4Buffers = sync.Pool{New: func() any { return new([layer4BufferBytes]byte) }}

func (c layer4Case) load(ctx context.Context, network, address string, d time.Duration) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	var total atomic.Int64
	var clients errgroup.Group
	for range c.clients {
		clients.Go(func() error {
			for buffer := make([]byte, layer4BufferBytes); ctx.Err() == nil; {
				n, err := c.session(ctx, network, address, buffer)
				if err != nil {
					return err
				}
				total.Add(int64(n))
			}
			return nil
		})
	}
	err := clients.Wait()
	return total.Load(), err
}

// session runs exchanges on one socket.
func (c layer4Case) session(ctx context.Context, network, address string, buffer []byte) (total int, err error) {
	conn, err := net.DialTimeout(network, address, 10*time.Second)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	for {
		n, err := c.exchange(conn, buffer)
		if total += n; err != nil || c.newSocket || ctx.Err() != nil {
			return total, err
		}
	}
}

func exchangeTCP(up, down uint32, units int) func(net.Conn, []byte) (int, error) {
	return func(c net.Conn, buffer []byte) (int, error) {
		c.SetDeadline(time.Now().Add(30 * time.Second))
		binary.BigEndian.PutUint32(buffer, up)
		binary.BigEndian.PutUint32(buffer[4:], down)
		return units, errors.Join(transfer(c.Write, buffer, int(up)), transfer(c.Read, buffer, int(down)))
	}
}

// transfer calls move, a Read or Write method, until it has transferred the given number of bytes.
func transfer(move func([]byte) (int, error), buffer []byte, bytes int) error {
	for bytes > 0 {
		n, err := move(buffer[:min(bytes, len(buffer))])
		if err != nil {
			return err
		}
		bytes -= n
	}
	return nil
}

// exchangeUDP returns an exchange that sends a burst of datagrams and counts the echoes. Lost datagrams
// are not an error.
func exchangeUDP(size, burst int) func(net.Conn, []byte) (int, error) {
	return func(c net.Conn, buffer []byte) (int, error) {
		if err := transfer(c.Write, buffer[:size], size*burst); err != nil {
			return 0, err
		}
		c.SetReadDeadline(time.Now().Add(time.Second))
		for i := range burst {
			if _, err := c.Read(buffer); errors.Is(err, os.ErrDeadlineExceeded) {
				return i, nil
			} else if err != nil {
				return i, err
			}
		}
		return burst, nil
	}
}

// startLayer4Endpoint serves TCP and UDP at one address until ctx ends.
func startLayer4Endpoint(ctx context.Context) (string, error) {
	address, err := freeAddress()
	if err != nil {
		return "", err
	}
	tcp, err := net.Listen("tcp", address)
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { tcp.Close() })
	udp, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(tcp.Addr().(*net.TCPAddr).AddrPort()))
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { udp.Close() })
	go func() {
		for c, err := tcp.Accept(); err == nil; c, err = tcp.Accept() {
			go serveTCPConn(c)
		}
	}()
	go func() {
		b := make([]byte, 2048)
		for n, from, err := udp.ReadFromUDPAddrPort(b); err == nil; n, from, err = udp.ReadFromUDPAddrPort(b) {
			udp.WriteToUDPAddrPort(b[:n], from)
		}
	}()
	return address, udp.SetReadBuffer(4 << 20)
}

func serveTCPConn(c net.Conn) {
	defer c.Close()
	buffer := layer4Buffers.Get().(*[layer4BufferBytes]byte)
	defer layer4Buffers.Put(buffer)
	for b := buffer[:]; ; {
		n, err := io.ReadAtLeast(c, b, 8)
		up, down := int(binary.BigEndian.Uint32(b)), int(binary.BigEndian.Uint32(b[4:]))
		if err != nil || transfer(c.Read, b, up-n) != nil || transfer(c.Write, b, down) != nil {
			return
		}
	}
}
