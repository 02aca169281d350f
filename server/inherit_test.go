package server

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// unixClient returns a client that connects to the Unix socket at path.
func unixClient(t *testing.T, e *edge, path, scheme string) *client {
	t.Helper()
	config := e.clientTLSConfig("h2", "http/1.1")
	config.ServerName = "localhost"
	tr := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}}
	t.Cleanup(tr.CloseIdleConnections)
	return &client{baseURL: scheme + "://localhost", Client: plainClient(tr)}
}

func TestUnixSockets(t *testing.T) {
	dir := t.TempDir()
	clear, secure := filepath.Join(dir, "clear"), filepath.Join(dir, "secure")
	large := strings.Repeat("x", 3<<20)
	config := Config{HTTP: []string{"unix:" + clear}, HTTPS: []string{"unix:" + secure}, UnixMode: "0600",
		Limits: Limits{StallTimeout: testTimeout}}
	// Leave a stale socket file, as a killed process would.
	left, err := net.ListenUnix("unix", &net.UnixAddr{Name: clear, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	left.SetUnlinkOnClose(false)
	_ = left.Close()
	e := start(t, setup{config: config, handler: func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		_, _ = io.WriteString(w, string(b)+large)
	}})
	if got, want := e.httpAddr+" "+e.httpsAddr, "unix:"+clear+" unix:"+secure; got != want {
		t.Errorf("listens on %s, want %s", got, want)
	}
	for path, scheme := range map[string]string{clear: "http", secure: "https"} {
		c := unixClient(t, e, path, scheme)
		for range 3 {
			if resp, body := c.do(t, c.request(t, "POST", "/", strings.NewReader("abc"))); resp.StatusCode != 200 || body != "abc"+large {
				t.Errorf("%s: %s, %d bytes", path, resp.Status, len(body))
			}
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", path, info, err)
		}
		s, err := newServer(t, setup{config: Config{HTTP: []string{"unix:" + path}}})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Listen(); err == nil || !strings.Contains(err.Error(), "another program is using it") {
			t.Errorf("a socket that is in use: %v", err)
		}
	}
	if err := e.shutdown(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(clear); err == nil {
		t.Error("the socket's file is left behind")
	}
	// A regular file at the socket's path must not be removed.
	if err := os.WriteFile(clear, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := newServer(t, setup{config: Config{HTTP: []string{"unix:" + clear}}})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Listen(); err == nil {
		t.Error("a file was taken for a socket")
	}
	if _, err := os.Stat(clear); err != nil {
		t.Error("a file was removed")
	}
}

func TestReadActivationEnv(t *testing.T) {
	me := strconv.Itoa(os.Getpid())
	for _, test := range []struct {
		name            string
		pid, fds, names string
		want            inheritedFDs
		fails           bool
	}{
		{"nothing", "", "", "", nil, false},
		{"of another process", "1", "2", "a:b", nil, false},
		{"names", me, "3", "web:web:clear", inheritedFDs{"web": {3, 4}, "clear": {5}}, false},
		{"no names", me, "2", "", inheritedFDs{"unknown": {3, 4}}, false},
		{"too few names", me, "3", "a:b", nil, true},
		{"not a valid number", me, "x", "", nil, true},
		{"too many", me, "100000", "", nil, true},
	} {
		got, err := readActivationEnv(func(key string) string {
			return map[string]string{"LISTEN_PID": test.pid, "LISTEN_FDS": test.fds, "LISTEN_FDNAMES": test.names}[key]
		})
		if !reflect.DeepEqual(got, test.want) || (err != nil) != test.fails {
			t.Errorf("%s: %v, %v", test.name, got, err)
		}
	}
}

// dupFD returns a raw duplicate of a file's descriptor, like one passed by systemd.
func dupFD(t *testing.T, f func() (*os.File, error)) int {
	t.Helper()
	file, err := f()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	fd, err := unix.FcntlInt(file.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	return fd
}

func TestTakeCreatesListeners(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	all := inheritedFDs{"web": {dupFD(t, tcp.(*net.TCPListener).File), dupFD(t, udp.File)}}
	s, err := all.take("https[0]", "web")
	if err != nil || len(s.streamListeners) != 1 || len(s.udpConns) != 1 {
		t.Fatalf("%v, %v", s, err)
	}
	defer s.close()
	if s.streamListeners[0].Addr().String() != tcp.Addr().String() || s.udpConns[0].LocalAddr().String() != udp.LocalAddr().String() {
		t.Errorf("%v, %v", s.streamListeners[0].Addr(), s.udpConns[0].LocalAddr())
	}
	if _, err := all.take("https[1]", "web"); err == nil || !strings.Contains(err.Error(), "FileDescriptorName=web") {
		t.Errorf("taken twice: %v", err)
	}
}

func TestUnusedInheritedSocketsAreClosed(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	web, spare := dupFD(t, tcp.(*net.TCPListener).File), dupFD(t, tcp.(*net.TCPListener).File)
	all := inheritedFDs{"web": {web}, "spare": {spare}}
	s, err := all.take("http[0]", "web")
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	var log strings.Builder
	all.closeUnused(slog.New(slog.NewTextHandler(&log, nil)))
	for _, want := range []string{"level=WARN", "name=spare", "fd:spare", "server.http or server.https", "FileDescriptorName", "address=" + tcp.Addr().String()} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("%q lacks %q", log.String(), want)
		}
	}
	if strings.Contains(log.String(), "name=web") || strings.Count(log.String(), "\n") != 1 {
		t.Errorf("more is warned of: %s", log.String())
	}
	if _, err := unix.FcntlInt(uintptr(spare), unix.F_GETFD, 0); err == nil {
		t.Error("the socket is still open")
	}
	log.Reset()
	if all.closeUnused(slog.New(slog.NewTextHandler(&log, nil))); log.Len() > 0 {
		t.Errorf("again: %s", log.String())
	}
}

func TestValidateUnixAndFDAddresses(t *testing.T) {
	c := Config{HTTP: []string{"unix:/run/a.sock", "fd:web", "unix:relative", "fd:", "fd:a:b", "unix:/run/a.sock"}, UnixMode: "0999"}
	var got []string
	c.Validate(func(path, _ string) { got = append(got, path) })
	if strings.Join(got, " ") != "http[2] http[3] http[4] http[5] unix_mode" {
		t.Error(got)
	}
}
