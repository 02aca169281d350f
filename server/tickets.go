package server

// tickets.go manages the session ticket keys (RFC 8446 4.6.1, RFC 5077), which TCP and QUIC share. They
// stay in memory, so a stolen disk cannot decrypt recorded traffic, and they rotate, so a memory dump
// exposes little of it.

import (
	"crypto/rand"
	"slices"
	"time"
)

const (
	// ticketRotation is how long a key encrypts new tickets. maxTicketKeys is the number of keys kept,
	// so a key still decrypts tickets for two more rotations.
	ticketRotation = 12 * time.Hour
	maxTicketKeys  = 3
)

func newTicketKey() (key [32]byte) {
	_, _ = rand.Read(key[:]) // never fails
	return key
}

// rotateTicketKeys starts encrypting tickets with a new key.
func (s *Server) rotateTicketKeys() {
	s.liveMu.Lock()
	defer s.liveMu.Unlock()
	s.ticketKeysRotatedAt = time.Now()
	keys := slices.Insert(slices.Clone(s.ticketKeys), 0, newTicketKey())
	s.ticketKeys = keys[:min(len(keys), maxTicketKeys)]
	s.liveConfig.Load().tlsConfigs.setTicketKeys(s.ticketKeys)
}

// TicketKeys returns the session ticket keys and the time of their last rotation.
func (s *Server) TicketKeys() (keys [][32]byte, rotated time.Time) {
	s.liveMu.Lock()
	defer s.liveMu.Unlock()
	return slices.Clone(s.ticketKeys), s.ticketKeysRotatedAt
}

// InheritTicketKeys continues with the TicketKeys of the previous process. Call it before Run.
func (s *Server) InheritTicketKeys(keys [][32]byte, rotated time.Time) {
	s.liveMu.Lock()
	defer s.liveMu.Unlock()
	s.ticketKeys, s.ticketKeysRotatedAt = slices.Clone(keys), rotated
	s.liveConfig.Load().tlsConfigs.setTicketKeys(s.ticketKeys)
}

func (h tlsConfigsByCA) setTicketKeys(keys [][32]byte) {
	for _, w := range h {
		w.tcp.SetSessionTicketKeys(keys)
		w.quic.SetSessionTicketKeys(keys)
	}
}
