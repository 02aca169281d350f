package cache

// This file gives the fixture a purge log that survives restarts.

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"edgecdn/cache/purged"
	"edgecdn/cache/store"
)

// purgeLog is an in-memory stand-in for the durable purge log.
type purgeLog struct {
	boot         uint64
	trimmedOrder uint64 // highest order removed from entries
	entries      []purgeEntry
}

type purgeEntry struct {
	order  uint64
	purges []purged.Purge
}

// startAndReplayPurges mimics a node's startup: it claims the store, calls cache to create the cache,
// and replays the log.
func (b *fixture) startAndReplayPurges(tiered *store.Tiered, cache func()) {
	b.t.Helper()
	b.purgeLog.boot++
	if _, err := tiered.Claim([16]byte{1}, b.purgeLog.boot, purged.BootOf(b.purgeLog.trimmedOrder), b.purgeLog.trimmedOrder); err != nil {
		b.t.Fatal(err)
	}
	cache()
	b.cache.purges.SetBootNumber(b.purgeLog.boot)
	for _, e := range b.purgeLog.entries {
		if err := b.cache.purges.Replay(e.order, e.purges); err != nil {
			b.t.Fatal(err)
		}
	}
}

// purge trims swept entries from the log, and then applies and logs the purges.
func (b *fixture) purge(all ...purged.Purge) uint64 {
	b.t.Helper()
	b.trimLog()
	order, err := b.cache.purges.Purge(all)
	if err != nil {
		b.t.Fatal(err)
	}
	b.purgeLog.entries = append(b.purgeLog.entries, purgeEntry{order, all})
	return order
}

func (b *fixture) trimLog() {
	swept := b.cache.purges.SweptOrder()
	b.purgeLog.entries = slices.DeleteFunc(b.purgeLog.entries, func(e purgeEntry) bool {
		if e.order <= swept {
			b.purgeLog.trimmedOrder = max(b.purgeLog.trimmedOrder, e.order)
		}
		return e.order <= swept
	})
}

// sweep waits until all purges are swept.
func (b *fixture) sweep() error {
	for range 600 {
		b.trimLog()
		if len(b.purgeLog.entries) == 0 && !b.cache.purges.NeedsSweep() {
			return nil
		}
		time.Sleep(time.Second)
	}
	return errors.New("the sweep does not end")
}

// restart reopens the cache from disk. With crash, it uses the files as they were before closing.
func (b *fixture) restart(crash bool) error {
	dir := b.dir
	if dir == "" {
		b.close()
		b.open(store.DiskConfig{})
		return nil
	}
	if crash {
		synctest.Wait() // so that no file is created or deleted during the copy
		dir = b.t.TempDir()
		b.trimLog()
		if err := os.CopyFS(dir, os.DirFS(b.dir)); err != nil {
			return err
		}
	}
	b.close()
	b.dir = dir
	b.open(store.DiskConfig{Path: dir, Bytes: 64 << 20})
	return nil
}

// purgeStep runs a story's purge, sweep, fence, unfence, restart or crash step.
func (b *fixture) purgeStep(verb string, args []string) error {
	switch verb {
	case "sweep":
		return b.sweep()
	case "restart", "crash":
		return b.restart(verb == "crash")
	case "fence":
		b.cache.purges.Fence()
		return nil
	case "unfence":
		b.cache.purges.Unfence()
		return nil
	}
	p := purged.Purge{Host: b.request("GET", "/").Host}
	if len(args) > 0 && args[0] == "soft" {
		p.Soft, args = true, args[1:]
	}
	if len(args) == 0 {
		return errors.New("a purge of what?")
	}
	p.Kind = purged.Kind(slices.Index(purged.Kinds[:], args[0]) + 1)
	p.Name = strings.Join(args[1:], " ")
	switch p.Kind {
	case purged.Host:
		if p.Name != "" {
			p.Host, p.Name = p.Name, ""
		}
	case purged.Everything:
		p.Host = ""
	case 0:
		return fmt.Errorf("unknown kind %q", args[0])
	}
	b.purge(p)
	synctest.Wait()
	return nil
}
