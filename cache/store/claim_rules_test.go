package store

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// A directory keeps its objects only under the purge log with which it was filled, and only if it has
// missed no sweep.
func TestClaim(t *testing.T) {
	one, other := [16]byte{1, 2}, [16]byte{3}
	for _, tt := range []struct {
		name                 string
		first                bool // the directory is claimed at boot 5, before it is filled
		incarnation          [16]byte
		boot, dropped, swept uint64
		kept                 bool
	}{
		{"the next start", true, one, 6, 5, 40, true},
		{"many starts later, nothing forgotten since", true, one, 60, 5, 40, true},
		{"the log is older by one start", true, one, 5, 0, 0, false},
		{"the log is much older", true, one, 2, 0, 0, false},
		{"away while purges were forgotten", true, one, 7, 6, 40, false},
		{"a copy from before a sweep of the same start", true, one, 6, 5, 41, false},
		{"another log", true, other, 6, 0, 0, false},
		{"filled under no log", false, one, 1, 0, 0, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			b := openTiered(t, dir)
			if tt.first {
				if emptied, err := b.Claim(one, 5, 4, 40); err != nil || emptied {
					t.Fatal("first:", emptied, err)
				}
			}
			b.start(t)
			if err := b.put(t, "a", 2*BodyMax, Meta{}); err != nil {
				t.Fatal(err)
			}
			b.stop()
			again := openTiered(t, dir)
			emptied, err := again.Claim(tt.incarnation, tt.boot, tt.dropped, tt.swept)
			if counted := again.Stats().Disk.Directories[0].Emptied > 0; err != nil || emptied == tt.kept || counted != emptied {
				t.Error("emptied:", emptied, err)
			}
			again.start(t)
			if again.has("a") != tt.kept {
				t.Error("kept:", !tt.kept)
			}
			if err := again.put(t, "b", 2*BodyMax, Meta{}); err != nil || !again.has("b") {
				t.Error("takes nothing:", err)
			}
			again.stop()
			third := openTiered(t, dir)
			if emptied, err := third.Claim(tt.incarnation, tt.boot+1, tt.boot, tt.swept); err != nil || emptied {
				t.Error("the next start:", emptied, err)
			}
			third.start(t)
			if !third.has("b") {
				t.Error("lost")
			}
		})
	}
}

// A damaged format file is never mistaken for one from another store or a newer release, or for an
// older release's claim.
func TestDamagedFormatIsRecognised(t *testing.T) {
	f := formatFile{seed: 7, id: 9, directoryClaim: directoryClaim{true, [16]byte{15: 255}, 12}}
	text := f.encode()
	if got, err := decodeFormat(text); err != nil || got != f {
		t.Errorf("%+v, %v", got, err)
	}
	for bit := range 8 * len(text) {
		flipped := slices.Clone(text)
		flipped[bit/8] ^= 1 << (bit % 8)
		if got, err := decodeFormat(flipped); err != errFormat {
			t.Errorf("%q: %+v, %v", flipped, got, err)
		}
		if got, err := decodeFormat(text[:bit/8]); err != errFormat && got != (formatFile{seed: 7, id: 9, legacy: true}) {
			t.Errorf("%q: %+v, %v", text[:bit/8], got, err)
		}
	}
}

// A directory from the earliest releases has no claim. It can be read, and Claim empties it.
func TestClaimStoreWithoutClaim(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "golden-v1"))); err != nil {
		t.Fatal(err)
	}
	found, err := Inspect(dir)
	if err != nil || found.Objects == 0 {
		t.Fatal(found.Objects, "objects", err)
	}
	b := openTiered(t, dir)
	if emptied, err := b.Claim([16]byte{1}, 1, 0, 0); err != nil || !emptied {
		t.Error(emptied, err)
	}
	b.start(t).stop()
	if found, err = Inspect(dir); err != nil || found.Objects != 0 || found.Segments != 0 {
		t.Errorf("%+v, %v", found, err)
	}
}

// These releases kept no list of survivors. Each stored six objects, and swept a purge of the first two.
func TestClaimReleasedStores(t *testing.T) {
	for _, release := range []string{"c12f149", "e3fe6ce"} {
		dir := writeFiles(t, readFiles(t, filepath.Join("testdata", "golden-"+release)))
		var keys []string
		if err := List(dir, func(l ListedObject) bool { keys = append(keys, l.Key); return true }); err != nil || len(keys) != 4 {
			t.Fatal(release, keys, err)
		}
		for boot := uint64(2); boot <= 3; boot++ {
			b := openTiered(t, dir)
			v := b.disk.volumes[0]
			if emptied, err := b.Claim(v.format.incarnation, boot, 1, 1<<40+1); err != nil || emptied || v.startupSurvivors.valid != (boot == 3) {
				t.Fatalf("%s, start %d: emptied %v, list %v: %v", release, boot, emptied, v.startupSurvivors.valid, err)
			}
			b.start(t)
			if found := slices.DeleteFunc(slices.Clone(keys), b.has); len(found) > 0 || b.Stats().Disk.Directories[0].Objects != 4 {
				t.Errorf("%s, start %d: missing %q of %d", release, boot, found, b.Stats().Disk.Directories[0].Objects)
			}
			b.stop()
		}
	}
}
