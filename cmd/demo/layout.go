package main

// layout.go chooses the addresses and files of the nodes.

import (
	"cmp"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

//go:embed edge.yaml
var configuration string

const (
	listenerOff     = "off" // the value of HTTPS that disables that listener
	clusterPort     = "7946"
	dnsPort         = "5300"
	portAttemptsMax = 100
)

// node is the only node of a PoP. Each has its own loopback address, because a DNS answer has no port.
type node struct {
	name, ip, lat, lon               string
	data, log                        string
	http, https, admin, cluster, dns string
}

// layout holds the addresses and directories of the origin and the nodes.
type layout struct {
	data, origin string
	nodes        []*node // the user's variables apply to the first; the second is the shield
}

// planLayout reads the user's variables and finds the other addresses. The first node has the defaults
// of `edge serve`, so that commands such as `edge status` find it without flags.
func planLayout(getenv func(string) string) (*layout, error) {
	l := &layout{data: filepath.Clean(cmp.Or(getenv("DATA"), "data"))}
	first := &node{name: "fra", ip: "127.0.0.1", lat: "50", lon: "9", data: l.data, log: "edge"}
	l.nodes = []*node{
		first,
		{name: "iad", ip: "127.0.0.2", lat: "39", lon: "-77", data: l.file("iad"), log: "iad"},
		{name: "sin", ip: "127.0.0.3", lat: "1", lon: "104", data: l.file("sin"), log: "sin"},
	}
	var reserved reservedSockets
	defer reserved.close()
	for _, v := range []struct {
		name, fallback string
		address        *string
	}{
		{"ORIGIN", "127.0.0.1:9000", &l.origin}, {"HTTP", "127.0.0.1:8080", &first.http},
		{"HTTPS", "127.0.0.1:8443", &first.https}, {"ADMIN", "127.0.0.1:8081", &first.admin},
	} {
		*v.address = cmp.Or(getenv(v.name), v.fallback)
		if v.name == "HTTPS" && first.https == listenerOff {
			continue
		}
		if _, err := portOf(*v.address); err != nil {
			return nil, fmt.Errorf("%s=%s: write HOST:PORT, such as %s", v.name, *v.address, v.fallback)
		}
		if err := reserved.bind(*v.address, v.name == "HTTPS"); errors.Is(err, syscall.EADDRINUSE) {
			return nil, fmt.Errorf("something already listens on %s; stop it, or choose another address: make run %s=HOST:PORT", *v.address, v.name)
		} else if err != nil {
			return nil, fmt.Errorf("%w; choose another address: make run %s=HOST:PORT", err, v.name)
		}
	}
	for _, n := range l.nodes {
		preferred := map[*string]string{&n.cluster: ":" + clusterPort, &n.dns: ":" + dnsPort}
		if n != first {
			preferred[&n.http], preferred[&n.https], preferred[&n.admin] = first.http, first.https, first.admin
		}
		for address, start := range preferred {
			var err error
			if *address, err = reserved.bindFirstFree(n.ip, start); err != nil {
				return nil, err
			}
		}
	}
	return l, nil
}

func (l *layout) file(name string) string { return filepath.Join(l.data, "run", name) }
func (l *layout) config() string          { return l.file("edge.yaml") }
func (l *layout) logs() string            { return filepath.Join(l.data, "log") }

// prepare writes the configuration and a new secret. The returned lock keeps a second demo from replacing them.
func (l *layout) prepare() (io.Closer, error) {
	if err := cmp.Or(os.MkdirAll(l.file(""), 0o700), os.MkdirAll(l.logs(), 0o700)); err != nil {
		return nil, fmt.Errorf("%w\nChoose another directory: make run DATA=DIRECTORY", err)
	}
	lock, err := os.Open(l.file(""))
	if err != nil {
		return nil, err
	}
	text := configuration
	if l.nodes[0].https == listenerOff {
		text = strings.Replace(text, "  https: [\"${HTTPS}\"]\n", "", 1)
	}
	if err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		err = fmt.Errorf("another make run uses %s; stop it, or choose another directory: make run DATA=DIRECTORY", l.data)
	} else if err == nil {
		err = errors.Join(os.WriteFile(l.config(), []byte(text), 0o600),
			os.WriteFile(l.file("cluster.secret"), []byte(rand.Text()+rand.Text()+"\n"), 0o600))
	}
	if err != nil {
		lock.Close()
		return nil, err
	}
	return lock, nil
}

// variables returns the environment variables that configure n. The cache is not in the default
// directory, where a later `edge serve` with another origin would find the sample site.
func (l *layout) variables(n *node) []string {
	return []string{
		"POP=" + n.name, "IP=" + n.ip, "LAT=" + n.lat, "LON=" + n.lon,
		"DATA=" + n.data, "CACHE=" + l.file(n.name+"-cache"), "SECRET=" + l.file("cluster.secret"),
		"HTTP=" + n.http, "HTTPS=" + n.https, "ADMIN=" + n.admin, "CLUSTER=" + n.cluster, "DNS=" + n.dns,
		"ORIGIN=" + dialAddress(l.origin), "SEED1=" + l.nodes[0].cluster, "SEED2=" + l.nodes[1].cluster,
	}
}

// dialAddress converts a listen address to an address that a client can connect to.
func dialAddress(listener string) string {
	host, port, _ := net.SplitHostPort(listener)
	if host == "" || net.ParseIP(host).IsUnspecified() {
		return "127.0.0.1:" + port
	}
	return listener
}

func portOf(address string) (int, error) {
	_, text, err := net.SplitHostPort(address)
	if err != nil {
		return 0, err
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		return 0, fmt.Errorf("%q is not a port", text)
	}
	return int(port), nil
}

// reservedSockets keeps addresses bound during planning, so that none is chosen twice.
type reservedSockets []io.Closer

func (s *reservedSockets) bind(address string, udp bool) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	*s = append(*s, listener)
	if !udp {
		return nil
	}
	conn, err := net.ListenPacket("udp", address)
	if err == nil {
		*s = append(*s, conn)
	}
	return err
}

// bindFirstFree binds and returns the first free address on ip, counting up from the port of start.
func (s *reservedSockets) bindFirstFree(ip, start string) (string, error) {
	if start == listenerOff {
		return listenerOff, nil
	}
	port, err := portOf(start)
	if err != nil {
		return "", err
	}
	for i := range portAttemptsMax {
		address := net.JoinHostPort(ip, strconv.Itoa(port+i))
		if err = s.bind(address, true); err == nil {
			return address, nil
		}
	}
	return "", fmt.Errorf("none of %d ports from %s:%d is free: %w", portAttemptsMax, ip, port, err)
}

func (s *reservedSockets) close() {
	for _, socket := range *s {
		socket.Close()
	}
}
