package server

// SetMemoryHeadroom sets the bytes available for new connections and requests. It may be negative.
func (s *Server) SetMemoryHeadroom(headroom int64) { s.gate.SetMemoryHeadroom(headroom) }

// Shed closes some connections to free memory.
func (s *Server) Shed() { s.gate.Connections.Shed() }
