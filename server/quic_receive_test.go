package server

import (
	"bytes"
	"errors"
	"net"
	"os"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

// listenDatagrams returns a socket that reports each packet's type of service, and a reader for it.
func listenDatagrams(t *testing.T, network, address string) (*net.UDPConn, *datagramReader) {
	t.Helper()
	socket, err := net.ListenUDP(network, &net.UDPAddr{IP: net.ParseIP(address)})
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { socket.Close() })
	socket.SetReadDeadline(time.Now().Add(testTimeout))
	raw, err := socket.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	raw.Control(func(fd uintptr) { // one of the two applies
		unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_RECVTOS, 1)
		unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_RECVTCLASS, 1)
	})
	return socket, newDatagramReader(raw)
}

func newMessages(count, size int) []ipv4.Message {
	messages := make([]ipv4.Message, count)
	for i := range messages {
		messages[i] = ipv4.Message{Buffers: [][]byte{make([]byte, size)}, OOB: make([]byte, 128)}
	}
	return messages
}

// Packets may be empty or too long. There are enough reads for both kinds of system call.
func TestDatagramReaderReturnsPacketsWithTheirSenders(t *testing.T) {
	const packets, bufferBytes = ordinaryReceiveInterval*receiveBatch + 3, 50
	for name, test := range map[string]struct{ network, listen, dial string }{
		"IPv4":       {"udp4", "127.0.0.1", "127.0.0.1"},
		"IPv6":       {"udp6", "::1", "::1"},
		"dual stack": {"udp", "::", "127.0.0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			socket, r := listenDatagrams(t, test.network, test.listen)
			to := &net.UDPAddr{IP: net.ParseIP(test.dial), Port: socket.LocalAddr().(*net.UDPAddr).Port}
			var senders []string
			for i := range packets {
				sender, err := net.DialUDP("udp", nil, to)
				if err != nil {
					t.Fatal(err)
				}
				sender.Write(bytes.Repeat([]byte{byte(i)}, i))
				sender.Close()
				senders = append(senders, sender.LocalAddr().String())
			}
			var got []ipv4.Message
			for len(got) < packets {
				messages := newMessages(receiveBatch+1, bufferBytes)
				n, err := r.read(messages)
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, messages[:n]...)
			}
			for _, m := range got {
				i := int(m.Buffers[0][0]) // a busy kernel may reorder them
				want := bytes.Repeat([]byte{byte(i)}, min(i, bufferBytes))
				if !bytes.Equal(m.Buffers[0][:m.N], want) || m.Addr.String() != senders[i] {
					t.Errorf("got %x from %v, want %x from %s", m.Buffers[0][:m.N], m.Addr, want, senders[i])
				}
				if control, err := unix.ParseSocketControlMessage(m.OOB[:m.NN]); err != nil || len(control) != 1 {
					t.Errorf("packet %d: got control messages %v and %v, want one", i, control, err)
				}
			}
		})
	}
}

// A handover interrupts the read with a deadline.
func TestDatagramReaderEndsAtTheDeadlineAndOnClose(t *testing.T) {
	socket, r := listenDatagrams(t, "udp4", "127.0.0.1")
	socket.SetReadDeadline(time.Now().Add(time.Millisecond))
	if n, err := r.read(newMessages(1, 1)); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %d packets and %v, want a timeout", n, err)
	}
	socket.Close()
	if n, err := r.read(newMessages(1, 1)); n != 0 || !errors.Is(err, net.ErrClosed) {
		t.Errorf("got %d packets and %v, want net.ErrClosed", n, err)
	}
}

func TestLinkLocalSenderHasTheNameOfItsInterface(t *testing.T) {
	device, err := net.InterfaceByIndex(1)
	if err != nil {
		t.Skip(err)
	}
	var r datagramReader
	for index, want := range map[uint32]string{0: "", 1: device.Name, 999_999: "999999"} {
		from := unix.RawSockaddrInet6{Family: unix.AF_INET6, Addr: [16]byte{0xfe, 0x80, 15: 1}, Scope_id: index}
		for range 2 { // the second name is remembered
			got := r.parseAddress((*[unix.SizeofSockaddrInet6]byte)(unsafe.Pointer(&from))[:])
			if got.IP.String() != "fe80::1" || got.Zone != want {
				t.Errorf("interface %d: got %v, want fe80::1 in zone %q", index, got, want)
			}
		}
	}
}
