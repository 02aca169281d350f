package server

// listen.go opens all sockets before any of them serves, so a node either has every configured listener
// or reports which one failed.

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"

	"edgecdn/internal/listen"
	"edgecdn/server/gate"
)

// maxPortAttempts limits the attempts to find a port that is free for both TCP and UDP if the
// configured port is 0.
const maxPortAttempts = 20

// Bind opens every configured address: TCP and, for HTTP/3, UDP on the same port. It reads from no socket
// and changes none that is inherited, so another process may be serving them. On an error it leaves none
// open. Calls after a successful one do nothing.
func (s *Server) Bind() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listeners != nil {
		return nil
	}
	if len(s.config.HTTP)+len(s.config.HTTPS) == 0 && s.streams == nil {
		return errors.New("server: no listener: configure http or https, such as http: [127.0.0.1:8080]")
	}
	return s.closeIfFailed(s.openListeners())
}

// Listen calls Bind, and then makes this process the one that uses the sockets.
func (s *Server) Listen() error {
	err := s.Bind()
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; err == nil && len(s.takeovers) > 0; s.takeovers = s.takeovers[1:] {
		if err = s.takeovers[0](); err != nil {
			return s.closeIfFailed(err)
		}
	}
	return err
}

func (s *Server) closeIfFailed(err error) error {
	if err != nil {
		err = errors.Join(err, s.opened.close())
		s.listeners, s.engines, s.opened, s.takeovers = nil, nil, nil, nil
	}
	return err
}

// Close closes the sockets of a server that has not run.
func (s *Server) Close() {
	_ = s.opened.close() // Run may have closed them
}

type closers []interface{ Close() error }

func (c closers) close() (err error) {
	for _, each := range c {
		err = errors.Join(err, each.Close())
	}
	return err
}

// Prefixes of listen addresses other than host:port.
const (
	unixScheme = "unix:"
	fdScheme   = "fd:"
)

// sockets holds the sockets of one configured address. systemd may pass several under one name.
type sockets struct {
	streamListeners []net.Listener
	udpConns        []*net.UDPConn
	groupKey        listen.Key // set if this process may add sockets to the port of udpConns[0]
}

func (s *sockets) close() (err error) {
	for _, ln := range s.streamListeners {
		err = errors.Join(err, ln.Close())
	}
	for _, udp := range s.udpConns {
		err = errors.Join(err, udp.Close())
	}
	return err
}

func (s *Server) openListeners() error {
	activated, err := readActivationEnv(os.Getenv)
	if err != nil {
		return err
	}
	for i, address := range s.config.HTTP {
		key := "http[" + strconv.Itoa(i) + "]"
		found, err := s.listen(key, address, false, activated)
		if err != nil {
			return err
		}
		for _, ln := range found.streamListeners {
			d := &gate.Listener{Gate: s.gate, Scheme: "http", Address: listenerName(ln.Addr())}
			s.listeners, s.engines = append(s.listeners, d), append(s.engines, s.newTCPEngine(d, key, ln, nil))
		}
	}
	for i, address := range s.config.HTTPS {
		key := "https[" + strconv.Itoa(i) + "]"
		found, err := s.listen(key, address, *s.config.HTTP3, activated)
		if err != nil {
			return err
		}
		if err := s.openHTTPS(key, &found); err != nil {
			return err
		}
	}
	activated.closeUnused(s.log)
	return nil
}

func (s *Server) openHTTPS(key string, found *sockets) error {
	for _, ln := range found.streamListeners {
		d := &gate.Listener{Gate: s.gate, Scheme: "https", Address: listenerName(ln.Addr())}
		if len(found.udpConns) > 0 {
			port := found.udpConns[0].LocalAddr().(*net.UDPAddr).Port
			d.AltSvc = fmt.Sprintf(`h3=":%d"; ma=86400`, cmp.Or(s.config.AltSvcPort, port))
		}
		s.listeners, s.engines = append(s.listeners, d), append(s.engines, s.newTCPEngine(d, key, ln, s.tlsConfig(false)))
	}
	if len(found.udpConns) == 0 {
		return nil
	}
	secret, err := loadResetSecret(s.config.Data)
	s.takeovers = append(s.takeovers, func() error { return s.startQUIC(key, found, secret) })
	return err
}

// startQUIC creates the HTTP/3 engines of an address. Unlike the others, they read from their sockets at once.
func (s *Server) startQUIC(key string, found *sockets, resetSecret []byte) error {
	isGroup := found.groupKey != listen.Key{}
	if isGroup {
		found.udpConns = s.openQUICGroup(found.groupKey, found.udpConns[0])
		for _, udp := range found.udpConns[1:] {
			s.opened = append(s.opened, udp)
		}
	}
	group := &quicGroup{resetSecret: resetSecret, tokenKey: newTicketKey()}
	for i, udp := range found.udpConns {
		member := groupMember{UDPConn: udp, group: group}
		if isGroup {
			member.index = i
		}
		quicListener := &gate.Listener{Gate: s.gate, Scheme: "https", Address: udp.LocalAddr().String()}
		engine, err := s.newQUICEngine(quicListener, key, member, s.tlsConfig(true))
		if err != nil {
			return err
		}
		s.opened = append(s.opened, engine.transport)
		s.engines = append(s.engines, engine)
	}
	return nil
}

// listen opens the sockets of an address and appends them to s.opened.
func (s *Server) listen(key, address string, wantUDP bool, activated inheritedFDs) (found sockets, err error) {
	if path, ok := strings.CutPrefix(address, unixScheme); ok {
		ln, err := s.openUnix(key, path)
		if err != nil {
			return found, err
		}
		found.streamListeners = []net.Listener{ln}
	} else if name, ok := strings.CutPrefix(address, fdScheme); ok {
		if found, err = s.openActivated(key, name, activated); err != nil {
			return found, err
		}
		if len(found.udpConns) > 0 && !wantUDP {
			return found, errors.Join(fmt.Errorf("server: %s: %s is a UDP socket, which only HTTP/3 can use: list it under https, with http3 enabled", key, address), found.close())
		}
		if len(found.streamListeners) == 0 {
			return found, errors.Join(fmt.Errorf("server: %s: %s has only a UDP socket: add a TCP or unix socket", key, address), found.close())
		}
	} else {
		tcp, udp, err := s.listenTCPAndUDP(key, address, wantUDP)
		if err != nil {
			return found, err
		}
		found.streamListeners = []net.Listener{tcp}
		if udp != nil {
			found.udpConns, found.groupKey = []*net.UDPConn{udp}, listen.UDP(addressOwner(key, address), address)
		}
	}
	for _, ln := range found.streamListeners {
		s.opened = append(s.opened, ln)
	}
	for _, udp := range found.udpConns {
		s.opened = append(s.opened, udp)
	}
	return found, nil
}

func (s *Server) openUnix(key, path string) (net.Listener, error) {
	mode := s.config.unixMode()
	ln, err := s.sockets.Listen(unixKey(path), func() (net.Listener, error) { return listenUnix(key, path, mode) })
	if err != nil {
		return nil, err
	}
	s.takeovers = append(s.takeovers, func() error { // the socket may be inherited
		ln.(*net.UnixListener).SetUnlinkOnClose(true)
		if err := os.Chmod(path, mode); err != nil {
			s.log.Warn("cannot set the mode of a unix socket", "err", err)
		}
		return nil
	})
	return ln, nil
}

// openActivated takes the sockets that systemd passed to this process or to an earlier one.
func (s *Server) openActivated(key, name string, activated inheritedFDs) (sockets, error) {
	var fds []int
	for _, k := range []listen.Key{activationKey(name), activationUDPKey(name)} {
		for fd, ok := s.sockets.Take(k); ok; fd, ok = s.sockets.Take(k) {
			fds = append(fds, fd)
		}
	}
	if fds != nil {
		activated = inheritedFDs{name: fds}
	}
	found, err := activated.take(key, name)
	for _, ln := range found.streamListeners {
		s.sockets.Track(activationKey(name), ln.(syscall.Conn))
	}
	for _, udp := range found.udpConns {
		s.sockets.Track(activationUDPKey(name), udp)
	}
	return found, err
}

// listenerName returns the name of a listener in logs and status output.
func listenerName(a net.Addr) string {
	if a.Network() == "unix" {
		return unixScheme + a.String()
	}
	return a.String()
}

func listenTCP(key, address string) (*net.TCPListener, error) {
	ln, err := listenKeepAlive(address)
	if err != nil {
		return nil, bindError(key, address, "TCP", err)
	}
	return ln.(*net.TCPListener), nil
}

// listenTCPAndUDP opens a TCP listener and, if wantUDP is set, a UDP socket on the same port.
func (s *Server) listenTCPAndUDP(key, address string, wantUDP bool) (net.Listener, *net.UDPConn, error) {
	owner := addressOwner(key, address)
	for try := 1; ; try++ {
		tcp, err := s.sockets.Listen(listen.TCP(owner, address), func() (net.Listener, error) { return listenTCP(key, address) })
		if err != nil || !wantUDP {
			return tcp, nil, err
		}
		bound := tcp.Addr().(*net.TCPAddr)
		udp, err := s.sockets.ListenPacket(listen.UDP(owner, address), func() (net.PacketConn, error) {
			return net.ListenUDP("udp", &net.UDPAddr{IP: bound.IP, Port: bound.Port, Zone: bound.Zone})
		})
		if err == nil {
			return tcp, udp.(*net.UDPConn), nil
		}
		_ = tcp.Close() // never accepted anything
		_, port, _ := net.SplitHostPort(address)
		if port != "0" || try == maxPortAttempts {
			return nil, nil, bindError(key, address, "UDP (for HTTP/3; set http3: false to disable it)", err)
		}
	}
}

// bindError returns an error that names the failed address and suggests a fix.
func bindError(key, address, kind string, err error) error {
	return fmt.Errorf("server: %s: listen on %s %s: %w", key, kind, address, listen.AddBindHint(err))
}
