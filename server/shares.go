package server

// shares.go refuses the handshakes of a site that has its share of the connections. That costs no signature.

import (
	"crypto/tls"
	"errors"

	"edgecdn/server/gate"
)

var errOverShare = errors.New("server: the site has its share of the connections")

// admitServerName counts a connection toward the site that its ClientHello names, and reports whether it fits.
func admitServerName(hello *tls.ClientHelloInfo, isQUIC bool) bool {
	admission := gate.AdmissionOf(hello.Conn)
	if isQUIC {
		admission = gate.AdmissionIn(hello.Context())
	}
	return admission == nil || hello.ServerName == "" || admission.AdmitServerName(serverName(hello.ServerName), isQUIC)
}

// refuseForShare resets a TCP connection, as any other limit does. A browser would report an alert as a fault of TLS.
func refuseForShare(hello *tls.ClientHelloInfo) error {
	if c, ok := hello.Conn.(*conn); ok {
		c.reset()
	}
	return errOverShare
}
