// Package proxyproto reads and writes PROXY protocol headers, versions 1 and 2, which a proxy
// uses to pass the client's address to a server.
package proxyproto

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strconv"
	"strings"
)

// The version names used in the configuration, and the signatures that start their headers.
const (
	V1          = "v1"
	V2          = "v2"
	SignatureV1 = "PROXY "
	SignatureV2 = "\r\n\r\n\x00\r\nQUIT\n"
)

// lineMax is the maximum length of a version 1 header. A version 2 header has 16 fixed bytes, then up
// to 65,535 bytes of addresses and TLV fields. The TLVs are skipped.
const lineMax = 107

// Transport protocols in a version 2 header.
const (
	tcp = 1
	udp = 2
)

// Header holds the client's address and the address that it connected to. Both are zero
// if the connection is the proxy's own or has no IP addresses.
type Header struct{ Client, Local netip.AddrPort }

// Append appends the header for a TCP connection. Version "" appends nothing.
func (h Header) Append(b []byte, version string) []byte { return h.encode(b, version, tcp) }

// AppendDatagram appends the header for a UDP datagram, always in version 2.
func (h Header) AppendDatagram(b []byte) []byte { return h.encode(b, V2, udp) }

func (h Header) encode(b []byte, version string, transport byte) []byte {
	from, to := h.Client, h.Local
	switch known := from.IsValid() && to.IsValid(); {
	case version == "":
		return b
	case !known && version == V1:
		return append(b, "PROXY UNKNOWN\r\n"...)
	case !known:
		return append(append(b, SignatureV2...), 0x20, 0, 0, 0) // LOCAL
	}
	from = netip.AddrPortFrom(from.Addr().Unmap().WithZone(""), from.Port())
	to = netip.AddrPortFrom(to.Addr().Unmap().WithZone(""), to.Port())
	family, familyIPv6 := byte(0x10), byte(0x20)
	if from.Addr().Is6() || to.Addr().Is6() { // both addresses must have the same family
		from = netip.AddrPortFrom(netip.AddrFrom16(from.Addr().As16()), from.Port())
		to = netip.AddrPortFrom(netip.AddrFrom16(to.Addr().As16()), to.Port())
		family = familyIPv6
	}
	if version == V1 {
		name := "TCP4"
		if family == familyIPv6 {
			name = "TCP6"
		}
		return fmt.Appendf(b, "PROXY %s %s %s %d %d\r\n", name, from.Addr(), to.Addr(), from.Port(), to.Port())
	}
	src, dst := from.Addr().AsSlice(), to.Addr().AsSlice()
	b = append(append(b, SignatureV2...), 0x21, family|transport)
	b = binary.BigEndian.AppendUint16(b, uint16(2*len(src)+4))
	b = append(append(b, src...), dst...)
	b = binary.BigEndian.AppendUint16(b, from.Port())
	return binary.BigEndian.AppendUint16(b, to.Port())
}

// Read reads a PROXY header, without consuming any bytes after it.
func Read(r io.Reader) (Header, error) {
	head := make([]byte, 16, lineMax)
	if _, err := io.ReadFull(r, head[:12]); err != nil {
		return Header{}, fmt.Errorf("PROXY header: %w", err)
	}
	if string(head[:12]) == SignatureV2 {
		if _, err := io.ReadFull(r, head[12:16]); err != nil {
			return Header{}, fmt.Errorf("PROXY header: %w", err)
		}
		return readV2(r, head[12:16])
	}
	line := head[:12]
	for !bytes.HasSuffix(line, []byte("\r\n")) {
		if len(line) == lineMax {
			return Header{}, errors.New("PROXY header: the line is too long")
		}
		if _, err := io.ReadFull(r, line[len(line):len(line)+1]); err != nil {
			return Header{}, fmt.Errorf("PROXY header: %w", err)
		}
		line = line[:len(line)+1]
	}
	return parseV1(string(line[:len(line)-2]))
}

// parseV1 parses a version 1 header without its CRLF.
func parseV1(line string) (Header, error) {
	errMalformed := fmt.Errorf("PROXY header: %q is malformed", line)
	parts := strings.Split(line, " ")
	if parts[0] != "PROXY" || len(parts) < 2 || strings.ContainsAny(line, "\r\n") {
		return Header{}, errMalformed
	}
	if parts[1] == "UNKNOWN" {
		return Header{}, nil
	}
	if len(parts) != 6 || parts[1] != "TCP4" && parts[1] != "TCP6" {
		return Header{}, errMalformed
	}
	var addrs [2]netip.AddrPort
	for i := range addrs {
		a, err := netip.ParseAddr(parts[2+i])
		port, errPort := strconv.ParseUint(parts[4+i], 10, 16)
		if err != nil || errPort != nil || a.Zone() != "" || a.Is4() != (parts[1] == "TCP4") || strconv.FormatUint(port, 10) != parts[4+i] {
			return Header{}, errMalformed
		}
		addrs[i] = netip.AddrPortFrom(a.Unmap(), uint16(port))
	}
	return Header{addrs[0], addrs[1]}, nil
}

// readV2 reads the rest of a version 2 header. head holds the four bytes after the signature: version
// and command, family and transport, and length.
func readV2(r io.Reader, head []byte) (header Header, err error) {
	length := int(binary.BigEndian.Uint16(head[2:]))
	ipLen, minLength := 0, 0 // size of one IP address, and of the address block
	switch command, family := head[0], head[1]; {
	case command != 0x20 && command != 0x21:
		return Header{}, fmt.Errorf("PROXY header: unknown version or command %#x", command)
	case command == 0x20, family == 0x00: // LOCAL, such as a health check, or UNSPEC
	case family == 0x11, family == 0x12: // IPv4 over TCP, or over UDP for a QUIC client
		ipLen, minLength = 4, 12
	case family == 0x21, family == 0x22:
		ipLen, minLength = 16, 36
	case family == 0x31, family == 0x32: // unix socket paths do not identify a client
		minLength = 216
	default:
		return Header{}, fmt.Errorf("PROXY header: unknown address family or transport %#x", family)
	}
	if length < minLength {
		return Header{}, errors.New("PROXY header: the addresses are truncated")
	}
	body := make([]byte, min(length, minLength))
	if _, err = io.ReadFull(r, body); err == nil {
		_, err = io.CopyN(io.Discard, r, int64(length-len(body)))
	}
	if err != nil {
		return Header{}, fmt.Errorf("PROXY header: %w", err)
	}
	if ipLen > 0 {
		header.Client = parseAddrPort(body[:ipLen], body[2*ipLen:])
		header.Local = parseAddrPort(body[ipLen:2*ipLen], body[2*ipLen+2:])
	}
	return header, nil
}

func parseAddrPort(address, port []byte) netip.AddrPort {
	a, _ := netip.AddrFromSlice(address)
	return netip.AddrPortFrom(a.Unmap(), binary.BigEndian.Uint16(port))
}
