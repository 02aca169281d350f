package purge

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"edgecdn/cache/purged"
)

var update = flag.Bool("update", false, "write golden files")

func sampleEntries() []Entry {
	var many []purged.Purge
	for i := range 300 {
		many = append(many, purged.Purge{Kind: purged.URL, Scheme: "https", Host: "www.example.com", Name: fmt.Sprintf("/%d?q=a%%20b", i)})
	}
	many = append(many, purged.Purge{Kind: purged.URL, Scheme: "http", Host: "[2001:db8::1]:8080", Name: "/"})
	base := Entry{
		ID:     ID{1, 0x9a, 0xbc, 1, 2, 3, 0x70, 1, 0x80, 9, 8, 7, 6, 5, 4, 3},
		Source: EntryID{Incarnation{0xfe, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}, 7},
		Order:  3<<40 | 12, Time: time.UnixMilli(1763800000123).UTC(),
	}
	with := func(actor, reason string, purges ...purged.Purge) Entry {
		e := base
		e.Actor, e.Reason, e.Purges = actor, reason, purges
		e.setSoftPurgeTimes()
		return e
	}
	keyed := with("ci", "Über-Reason", purged.Purge{Kind: purged.Group, Soft: true, Host: "www.example.com", Name: "product-7"})
	keyed.Key, keyed.Fingerprint = [16]byte{1, 2, 3}, [16]byte{4, 5, 6}
	return []Entry{
		with("admin", "", purged.Purge{Kind: purged.Everything}),
		with("admin", "", purged.Purge{Kind: purged.Host, Host: "www.example.com"}, purged.Purge{Kind: purged.Host, Host: "b.example.com"}),
		with("admin", "x", purged.Purge{Kind: purged.Prefix, Soft: true, Host: "www.example.com", Name: "/static"}),
		keyed,
		with("admin", "", many...),
	}
}

func TestEntryRoundTrip(t *testing.T) {
	for _, e := range sampleEntries() {
		raw := appendEntry(nil, &e)
		got, err := decodeEntry(raw)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(e, got); diff != "" {
			t.Error(diff)
		}
		for cut := range raw {
			if _, err := decodeEntry(raw[:cut]); !errors.Is(err, errDamaged) {
				t.Fatalf("cut at %d of %d: %v", cut, len(raw), err)
			}
		}
		// Patching an encoded entry gives the same bytes as encoding it.
		blank := e
		blank.ID, blank.Source, blank.Order, blank.Time = ID{}, EntryID{}, 0, time.UnixMilli(0).UTC()
		stamped := appendEntry(nil, &blank)
		if patchEntry(stamped, &e); !bytes.Equal(stamped, raw) {
			t.Error("stamped and encoded differ")
		}
	}
}

// The golden files are hex dumps of a small log in each format version.
const (
	golden   = "testdata/log.v2.txt"
	goldenV1 = "testdata/log.v1.txt"
)

func goldenLog() []byte {
	log := Incarnation{0xfe, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}
	other := Incarnation{0xab, 1}
	h := head{writeCount: 1, incarnation: log, bootCount: 3, firstSegment: 1, lastSegment: 1, nextNumber: 1, lastContact: 1763800000999,
		checkpoints: []checkpoint{{other, 17, 19, 29_396_000}, {log, 0, 0, 0}}}
	frame := func(at int, b []byte) []byte { finishFrame(b, log, int64(at)); return b }
	text := (&segmentHeader{log, 1, 1}).encode()
	b := append(beginFrame(nil, frameEntries), 4)
	for i, e := range sampleEntries()[:4] {
		e.Source.Number = uint64(1 + i)
		switch i {
		case 2: // from another node
			e.Source = EntryID{other, 18}
		case 3: // a local purge
			e.Source = EntryID{}
		}
		e.Order += uint64(i)
		e.ID[15] += byte(i)
		raw := appendEntry(nil, &e)
		b = append(binary.AppendUvarint(b, uint64(len(raw))), raw...)
	}
	for i := range 4 {
		b = binary.LittleEndian.AppendUint64(b, uint64(1763800000200+i))
	}
	text = append(text, frame(len(text), b)...)
	text = append(text, frame(len(text), appendSweepRecord(beginFrame(nil, frameSwept), &sweepRecord{3<<40 | 13, 3, 1763800001000, []sweepCount{{1, 5, 6, true}, {2, 0, 0, false}}}))...)
	slots := append(make([]byte, headSlotBytes), h.encode()...)
	var out bytes.Buffer
	for _, f := range []struct {
		name string
		at   int
		data []byte
	}{{headName, headSlotBytes, slots[headSlotBytes:]}, {segmentName(1), 0, text}} {
		fmt.Fprintf(&out, "%s from %d\n%s", f.name, f.at, hex.Dump(f.data))
	}
	return out.Bytes()
}

func readGolden(t *testing.T, text string) *memFS {
	t.Helper()
	fsys := newMemFS(1)
	var to *memFile
	for line := range strings.Lines(text) {
		var name string
		var at int
		if _, err := fmt.Sscanf(line, "%s from %d", &name, &at); err == nil {
			to = &memFile{data: make([]byte, at)}
			fsys.files[testDir+"/"+name], fsys.durableFiles[testDir+"/"+name] = to, to
			continue
		}
		digits, _, _ := strings.Cut(line, "|")
		for i, field := range strings.Fields(digits) {
			if i > 0 {
				b, err := hex.DecodeString(field)
				if err != nil {
					t.Fatal(err)
				}
				to.data = append(to.data, b...)
			}
		}
	}
	return fsys
}

// A version 1 log, which has only this node's entries, can be read.
func TestGoldenLogV1(t *testing.T) {
	text, err := os.ReadFile(goldenV1)
	if err != nil {
		t.Fatal(err)
	}
	n := startNode(t, smallTuning(readGolden(t, string(text))), &fakeStore{})
	if n.Boot() != 5 || n.Stats().Lost.Load() != 0 || n.Stats().Replayed.Load() != 2 || n.durableNumber(n.Incarnation()) != 4 {
		t.Errorf("boot %d, %d replayed, %d own\n%s", n.Boot(), n.Stats().Replayed.Load(), n.durableNumber(n.Incarnation()), n.logOutput)
	}
}

// The version 2 format is unchanged, and can be read.
func TestGoldenLog(t *testing.T) {
	if *update {
		if err := os.WriteFile(golden, goldenLog(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(text), string(goldenLog())); diff != "" {
		t.Errorf("the format has changed: give it another version\n%s", diff)
	}
	n := startNode(t, smallTuning(readGolden(t, string(text))), &fakeStore{})
	if n.Boot() != 5 || n.LastSweptBoot() != 3 || n.Stats().Lost.Load() != 0 || n.Stats().Replayed.Load() != 2 { // the other slot may have had boot 4
		t.Errorf("boot %d, %d replayed\n%s", n.Boot(), n.Stats().Replayed.Load(), n.logOutput)
	}
	all := n.List(ID{}, 10)
	if len(all) != 4 || all[3].State != Swept || all[3].Counts.Memory != 5 || all[0].Reason != "Über-Reason" || all[0].Mode != Soft ||
		all[0].Nodes[0].At.UnixMilli() != 1763800000203 {
		t.Errorf("%+v", all)
	}
}

// Files written by a newer release are rejected and left unchanged.
func TestNewerVersions(t *testing.T) {
	text, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	log := Incarnation{0xfe, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}
	segment := testDir + "/" + segmentName(1)
	sum := func(b []byte) { // recomputes the checksum of a head or header
		copy(b[len(b)-4:], appendChecksum(b[:len(b)-4]))
	}
	for name, change := range map[string]func(fsys *memFS){
		"head":    func(f *memFS) { b := f.files[testDir+"/"+headName].data[headSlotBytes:][:headBytes]; b[8] = 3; sum(b) },
		"segment": func(f *memFS) { b := f.files[segment].data[:segmentHeaderBytes]; b[8] = 2; sum(b) },
		"entry": func(f *memFS) {
			b := f.files[segment].data[segmentHeaderBytes:]
			payload, _ := frameAt(f.files[segment].data, log, segmentHeaderBytes)
			payload[3] = 2 // kind, count, length, version
			finishFrame(b[:frameHeaderBytes+len(payload)], log, segmentHeaderBytes)
		},
		"frame": func(f *memFS) {
			b := f.files[segment].data[segmentHeaderBytes:]
			payload, _ := frameAt(f.files[segment].data, log, segmentHeaderBytes)
			payload[0] = 3
			finishFrame(b[:frameHeaderBytes+len(payload)], log, segmentHeaderBytes)
		},
	} {
		fsys := readGolden(t, string(text))
		change(fsys)
		before := map[string][]byte{}
		for file, f := range fsys.files {
			before[file] = slices.Clone(f.data)
		}
		_, err := tryStartNode(smallTuning(fsys), &fakeStore{})
		if !errors.Is(err, errNewerVersion) {
			t.Errorf("%s: %v", name, err)
			continue
		}
		for file, f := range fsys.files {
			if !bytes.Equal(f.data, before[file]) {
				t.Errorf("%s: %s was changed", name, file)
			}
		}
	}
}

func appendChecksum(b []byte) []byte {
	return binary.LittleEndian.AppendUint32(nil, crc32.Checksum(b, castagnoli))
}

func TestID(t *testing.T) {
	l := &Log{tuning: defaultTuning}
	now := time.UnixMilli(1763800000123)
	var before ID
	for i := range 20_000 {
		at := now
		if i > 10_000 {
			at = now.Add(-time.Hour) // the clock went back
		}
		id := l.nextID(at)
		text := id.String()
		if bytes.Compare(before[:], id[:]) >= 0 || before.String() >= text {
			t.Fatalf("%v after %v", id, before)
		}
		if back, ok := ParseID(text); !ok || back != id || text[14] != '7' || !strings.ContainsRune("89ab", rune(text[19])) {
			t.Fatalf("%s: %v %v", text, back, ok)
		}
		before = id
	}
	for _, text := range []string{"", "x", strings.ToUpper(before.String()), strings.ReplaceAll(before.String(), "-", ""), before.String() + "0", "{" + before.String()[1:]} {
		if _, ok := ParseID(text); ok {
			t.Errorf("%q is taken", text)
		}
	}
}

func FuzzDecodeEntry(f *testing.F) {
	for _, e := range sampleEntries()[:4] {
		f.Add(appendEntry(nil, &e))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		e, err := decodeEntry(raw)
		if err != nil {
			return
		}
		again, err := decodeEntry(appendEntry(nil, &e))
		if diff := cmp.Diff(e, again); err != nil || diff != "" {
			t.Fatalf("%v %s", err, diff)
		}
	})
}

// FuzzSegment opens a log with arbitrary bytes appended to its last segment. Open must recover the
// intact frames, report the log as lost, or reject a newer format.
func FuzzSegment(f *testing.F) {
	text, err := os.ReadFile(golden)
	if err != nil {
		f.Fatal(err)
	}
	f.Add([]byte(frameMagic+"\x01\x00\x00\x00aaaab"), true)
	f.Add([]byte{}, false)
	f.Fuzz(func(t *testing.T, rest []byte, framed bool) {
		fsys := readGolden(t, string(text))
		file := fsys.files[testDir+"/"+segmentName(1)]
		if framed && len(rest) > 0 && len(rest) < frameBytesMax { // give the frame a valid checksum
			b := append(beginFrame(nil, rest[0]), rest[1:]...)
			finishFrame(b, Incarnation{0xfe, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}, int64(len(file.data)))
			rest = b
		}
		file.data = append(file.data, rest...)
		n, err := tryStartNode(smallTuning(fsys), &fakeStore{})
		if err != nil {
			if !errors.Is(err, errNewerVersion) {
				t.Fatal(err)
			}
			return
		}
		if _, err := n.purgeURL(urlOf(1)); err != nil {
			t.Fatal(err)
		}
		n.List(ID{}, 100)
		n.stop()
		n, err = tryStartNode(smallTuning(fsys.restart(false)), &fakeStore{})
		if err != nil || n.Stats().Lost.Load() != 0 || n.List(ID{}, 1)[0].Targets[0] != urlOf(1) {
			t.Fatalf("%v: not read again", err)
		}
		n.stop()
	})
}
