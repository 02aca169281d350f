package server

// early.go rejects 0-RTT from a client that remembers other HTTP/3 settings than the present ones (RFC 9114 7.2.4.2).
// Tickets outlive reloads and restarts, and a client must close a connection on which a limit has shrunk under its
// early data. After a rejection, it resumes the session and sends its requests again.

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"slices"
)

// bindTicketsToSettings makes config record the HTTP/3 settings in its tickets, and compare them on resumption.
func (s *Server) bindTicketsToSettings(config *tls.Config) {
	config.WrapSession = func(state tls.ConnectionState, session *tls.SessionState) ([]byte, error) {
		session.Extra = append(session.Extra, s.http3Settings())
		return config.EncryptTicket(state, session)
	}
	config.UnwrapSession = func(ticket []byte, state tls.ConnectionState) (*tls.SessionState, error) {
		session, err := config.DecryptTicket(ticket, state)
		if session == nil {
			return nil, err
		}
		settings := s.http3Settings()
		if !slices.ContainsFunc(session.Extra, func(extra []byte) bool { return bytes.Equal(extra, settings) }) {
			session.EarlyData = false
		}
		return session, nil
	}
}

// http3Settings describes the values in the SETTINGS frame that depend on the configuration.
func (s *Server) http3Settings() []byte {
	return fmt.Appendf(nil, "edge h3 %d %t", int64(s.gate.Limits().HeaderBytes), s.gate.ExtendedConnect())
}
