package cluster

// handover.go lets a new process take over this node's membership during a restart.

import (
	"errors"
	"os"
	"path/filepath"

	"edgecdn/internal/listen"
)

const socketOwner = "cluster"

// Preflight reports why New would fail, without disturbing a running node.
func Preflight(cfg Config) error {
	_, err := cfg.secrets()
	if factsErr := newFacts(cfg.Name, filepath.Join(cfg.Dir, factsFile), new(Stats)).load(); errors.Is(factsErr, errUnsupportedFactsVersion) {
		err = errors.Join(err, factsErr)
	}
	return errors.Join(err, os.MkdirAll(cfg.Dir, 0o700),
		cfg.Sockets.Check(listen.TCP(socketOwner, cfg.Listen), listen.UDP(socketOwner, cfg.Listen)))
}

// HandOver prepares for another process to continue as this node. When Run ends, it does not
// announce a departure and leaves each Conn open, so that calls in flight can finish.
func (c *Cluster) HandOver() { c.transport.handedOver.Store(true) }
