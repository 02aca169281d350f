package server

import (
	"testing"

	"github.com/quic-go/quic-go"
)

// usesEarlyData connects twice with the same session, calls between after the first connection, and reports whether the
// second could send early data.
func usesEarlyData(t *testing.T, e *edge, between func()) bool {
	t.Helper()
	sessions := &singleSessionCache{sessionStored: make(chan struct{})}
	config := e.clientTLSConfig("h3")
	config.ClientSessionCache = sessions
	connect := func() quic.ConnectionState {
		conn, err := quic.DialAddrEarly(t.Context(), e.httpsAddr, config, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.CloseWithError(0, "") }()
		for _, done := range []<-chan struct{}{conn.HandshakeComplete(), sessions.sessionStored} {
			select {
			case <-done:
			case <-conn.Context().Done():
				t.Fatal("the connection has ended")
			}
		}
		return conn.ConnectionState()
	}
	connect()
	between()
	state := connect()
	if !state.TLS.DidResume {
		t.Error("the session was not resumed")
	}
	return state.Used0RTT
}

func TestEarlyDataIsOnByDefault(t *testing.T) {
	if !usesEarlyData(t, start(t, setup{}), func() {}) {
		t.Error("early data was rejected by default")
	}
	if usesEarlyData(t, start(t, setup{config: Config{EarlyData: new(false)}}), func() {}) {
		t.Error("early data was accepted although it is off")
	}
}

func TestEarlyDataIsRejectedAfterSettingsChange(t *testing.T) {
	e := start(t, setup{})
	if usesEarlyData(t, e, func() { e.gate.SetLimits(Limits{HeaderBytes: 8 << 10}) }) {
		t.Error("early data was accepted with a lower limit on headers")
	}
	if usesEarlyData(t, e, func() { e.gate.SetExtendedConnect(false) }) {
		t.Error("early data was accepted without extended CONNECT")
	}
	if !usesEarlyData(t, e, func() {}) {
		t.Error("early data was rejected with a new ticket")
	}
}
