package listen

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// inherit returns the sockets that the next process would inherit from old.
func inherit(t *testing.T, old *Sockets) *Sockets {
	t.Helper()
	const firstFD = 500
	keys, files, err := old.Export()
	if err != nil {
		t.Fatal(err)
	}
	for i, file := range files {
		if err := errors.Join(unix.Dup3(int(file.Fd()), firstFD+i, 0), file.Close()); err != nil {
			t.Fatal(err)
		}
	}
	next := new(Sockets)
	next.Inherit(keys, firstFD)
	t.Cleanup(next.CloseUnused)
	return next
}

func bindTCP() (net.Listener, error)   { return net.Listen("tcp", "127.0.0.1:0") }
func bindUDP() (net.PacketConn, error) { return net.ListenPacket("udp", "127.0.0.1:0") }

func TestKeysIgnoreSpelling(t *testing.T) {
	for a, b := range map[string]string{":80": "0.0.0.0:80", "[::]:80": ":80", "LocalHost:80": "127.0.0.1:80", "[0:0::1]:80": "[::1]:80"} {
		if TCP("server", a) != TCP("server", b) || TCP("server", a) == UDP("server", a) {
			t.Errorf("%s and %s: %v, %v", a, b, TCP("server", a), TCP("server", b))
		}
	}
}

func TestQueuedConnectionSurvivesHandover(t *testing.T) {
	old, key := new(Sockets), TCP("server", "127.0.0.1:0")
	first := must(old.Listen(key, bindTCP))
	next := inherit(t, old)
	first.Close()
	client := must(net.Dial("tcp", first.Addr().String()))
	defer client.Close()
	second := must(next.Listen(key, func() (net.Listener, error) { return nil, errors.New("bound again") }))
	defer second.Close()
	conn := must(second.Accept())
	defer conn.Close()
	if conn.RemoteAddr().String() != client.LocalAddr().String() {
		t.Errorf("accepted %v, want %v", conn.RemoteAddr(), client.LocalAddr())
	}
}

func TestExportKeepsOrderAndOmitsClosedSockets(t *testing.T) {
	old, key := new(Sockets), UDP("dns", "127.0.0.1:0")
	var group []net.PacketConn
	for range 3 {
		group = append(group, must(old.ListenPacket(key, bindUDP)))
		defer group[len(group)-1].Close()
	}
	group[1].Close()
	next := inherit(t, old)
	if n := next.InheritedCount(key); n != 2 {
		t.Fatalf("%d sockets inherited, want 2", n)
	}
	for _, want := range []net.PacketConn{group[0], group[2]} {
		must(want.(syscall.Conn).SyscallConn()).Control(func(fd uintptr) {
			if must(unix.FcntlInt(fd, unix.F_GETFL, 0))&unix.O_NONBLOCK == 0 {
				t.Error("the export made the socket blocking")
			}
		})
		got := must(next.ListenPacket(key, bindUDP))
		defer got.Close()
		if got.LocalAddr().String() != want.LocalAddr().String() {
			t.Errorf("got %v, want %v", got.LocalAddr(), want.LocalAddr())
		}
	}
}

func TestCloseUnusedRemovesUnixSockets(t *testing.T) {
	old, path := new(Sockets), filepath.Join(t.TempDir(), "s")
	ln := must(old.Listen(Key{"server", "unix", path}, func() (net.Listener, error) { return net.Listen("unix", path) }))
	defer ln.Close()
	inherit(t, old).CloseUnused()
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the file is left: %v", err)
	}
}

func TestListenExplainsAnAddressOfThePredecessor(t *testing.T) {
	ours, theirs := must(bindTCP()), must(bindTCP())
	defer ours.Close()
	defer theirs.Close()
	old := new(Sockets)
	old.Track(TCP("server", ours.Addr().String()), ours.(syscall.Conn))
	next := inherit(t, old)
	for key, want := range map[Key]string{
		TCP("server", ours.Addr().String()):   "",
		TCP("server", "127.0.0.1:0"):          "",
		TCP("admin", ours.Addr().String()):    "for server: stop and start",
		TCP("server", theirs.Addr().String()): "already in use",
	} {
		ln, err := next.Listen(key, func() (net.Listener, error) { return net.Listen("tcp", key.Address) })
		if err == nil {
			defer ln.Close()
		}
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", key, err, want)
		}
	}
}

func TestTakeConnectedDropsEndsOfExitedProcesses(t *testing.T) {
	old, key := new(Sockets), Key{Owner: "predecessor"}
	var others []*os.File
	for range 2 {
		end, other, err := Pair(unix.SOCK_STREAM)
		if err != nil {
			t.Fatal(err)
		}
		defer end.Close()
		old.Track(key, end)
		others = append(others, other)
	}
	others[0].Close()
	ends := inherit(t, old).TakeConnected(key)
	if len(ends) != 1 {
		t.Fatalf("%d ends, want 1", len(ends))
	}
	defer ends[0].Close()
	if others[1].Close(); Connected(ends[0]) {
		t.Error("connected to a closed end")
	}
}
