package store

import (
	"log/slog"
	"math/rand/v2"
	"syscall"
	"testing"
)

// A failing device does not prevent startup. If the claim cannot be written, a directory with valid
// objects is still used. Otherwise it is unavailable until it can be emptied.
func TestClaimOnFailingDevice(t *testing.T) {
	dir := t.TempDir()
	fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
	const n = 10
	// open starts the store under the given purge log and boot.
	open := func(log byte, boot uint64) *runningStore {
		d, err := openDiskWith(configsOf(64<<20, dir), nil, slog.New(slog.DiscardHandler), smallTuning(fs))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := (&Tiered{disk: d}).Claim([16]byte{log}, boot, 0, 0); err != nil {
			t.Fatalf("log %d, start %d: %v", log, boot, err)
		}
		return runDisk(d)
	}
	r := open(1, 1)
	fillDisk(t, r.Disk, 0, n, 1000)
	r.stop(t)

	fs.inject(failOps(syscall.EROFS, formatName, "write"))
	r = open(1, 2)
	for i := range n {
		wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
	}
	r.stop(t)

	fs.inject(failOps(syscall.EROFS, dir, "write", "create", "remove", "rename"))
	r = open(2, 1)
	for i := range n {
		wantNone(t, r.Disk, keyOf(r.Disk, i))
	}
	if s := r.Stats().Directories[0]; s.State != "broken" || s.Error == "" {
		t.Errorf("state %s, error %q", s.State, s.Error)
	}
	fs.inject(nil)
	waitUntilServing(t, r)
	for i := range n {
		wantNone(t, r.Disk, keyOf(r.Disk, i))
	}
	fillDisk(t, r.Disk, n, 2*n, 1000)
	r.stop(t)
	r = open(2, 2)
	defer r.stop(t)
	for i := range n {
		wantNone(t, r.Disk, keyOf(r.Disk, i))
		wantTag(t, r.Disk, keyOf(r.Disk, n+i), uint64(n+i+1)<<32)
	}
}
