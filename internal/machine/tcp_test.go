package machine

import (
	"testing"
	"testing/fstest"
)

func TestReadTCPMemory(t *testing.T) {
	const sockets = "sockets: used 9\nTCP: inuse 5 orphan 0 tw 1 alloc 7 mem 51\nUDP: inuse 2 mem 3\n"
	for _, tt := range []struct {
		name, limits, sockets string
		want                  TCPMemory
		isScarce              bool
	}{
		{"over half of the first value", "100\t133\t200\n", sockets, TCPMemory{Used: 510, Low: 1000, Max: 2000}, true},
		{"up to half", "102\t136\t204\n", sockets, TCPMemory{Used: 510, Low: 1020, Max: 2040}, false},
		{"no limit", "9223372036854775807 9223372036854775807 9223372036854775807", sockets, TCPMemory{Used: 510, Low: 10 << 40, Max: 10 << 40}, false},
		{"a network namespace", "", sockets, TCPMemory{}, false},
		{"no account of TCP", "100 133 200", "UDP: inuse 2 mem 3\n", TCPMemory{}, false},
	} {
		root := fstest.MapFS{"proc/sys/net/ipv4/tcp_mem": {Data: []byte(tt.limits)}, "proc/net/sockstat": {Data: []byte(tt.sockets)}}
		if got := readTCPMemory(root, 10); got != tt.want || got.IsScarce() != tt.isScarce {
			t.Errorf("%s: got %+v, scarce: %t; want %+v, %t", tt.name, got, got.IsScarce(), tt.want, tt.isScarce)
		}
	}
}
