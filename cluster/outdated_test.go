package cluster

import (
	"errors"
	"io"
	"testing"
	"time"
)

// An outdated node stays a member with a stream, which carries purges. It shares no cache, and exchanges no calls.
func TestOnlyThePreviousReleaseWorksBesideThisOne(t *testing.T) {
	for _, release := range []struct {
		version  string
		level    uint8
		outdated bool
	}{
		{"the next release", protocolLevel + 1, false},
		{"a private build", protocolLevel, false},
		{"0.13-g4dc8312", 4, false},
		{"0.12-g81e877d", 3, true},
		{"e3fe6ce", 1, true},
	} {
		t.Run(release.version, func(t *testing.T) {
			runInSynctest(t, func(t *testing.T) {
				network := newMemNetwork()
				a := startNode(t, network, config(t, 1), Hooks{}, func(c *Cluster) {
					go serveCallerName(c.Listen("greet/1"))
				})
				cfg := config(t, 2)
				cfg.Version = release.version
				cfg.Release = release.level
				b := startNode(t, network, cfg, Hooks{}, func(c *Cluster) {
					c.self.SharesCache = true
					go serveCallerName(c.Listen("greet/1"))
				})
				defer stopAll(a, b)
				waitFor(t, 20*time.Second, "both nodes have a stream", func() bool { return allConnected(a, b) })

				seen := a.member("b")
				if seen.Outdated() != release.outdated || seen.SharesCache == release.outdated {
					t.Errorf("outdated %v, shares its cache %v; want %v and %v",
						seen.Outdated(), seen.SharesCache, release.outdated, !release.outdated)
				}
				var want error
				if release.outdated {
					want = ErrOutdated
				}
				if err := greet(t, a, "b"); !errors.Is(err, want) {
					t.Errorf("a call to it: %v, want %v", err, want)
				}
				if err := greet(t, b, "a"); (err != nil) != release.outdated {
					t.Errorf("a call from it: %v, want a refusal: %v", err, release.outdated)
				}
			})
		})
	}
}

// greet calls a node that runs serveCallerName, and reads its answer.
func greet(t *testing.T, from *testNode, to string) error {
	conn, err := from.Dial(t.Context(), to, "greet/1")
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = io.ReadFull(conn, make([]byte, 1))
	return err
}

// If such metadata were refused, a receipt would omit a node that still serves.
func TestMetadataThatEndsAfterTheAddressesIsOutdated(t *testing.T) {
	const bytesAfterAddresses = 10
	encoded := exampleMeta().encode()
	decoded, err := decodeMeta(encoded[:len(encoded)-bytesAfterAddresses])
	member := Member{Release: decoded.protocolLevel, Version: decoded.version}
	if err != nil || !member.Outdated() {
		t.Errorf("outdated %v, error %v; want an outdated member", member.Outdated(), err)
	}
}
