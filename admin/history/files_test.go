package history

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"slices"
	"testing"

	"edgecdn/admin/view"
)

// versionOne must stay readable.
const versionOne = "record\t1\t300\t600\t7\t0\nhost\ta.test\t5\t4\t3\t2\t100\nproblem\t310\t320\tcritical\tdown\trefused\n" +
	"top\terrors\t2\t*.test\ta.test\ta.test/x\thttps\tstatus 500\n"

func TestVersionOne(t *testing.T) {
	var r record
	check(t, "error", r.parse(versionOne[:len(versionOne)-1]+"\ta later field\na later line\n"), nil)
	check(t, "record", r, record{
		span: span{300, 600}, peerBytes: 7, hosts: []Host{{"a.test", Counts{Requests: 5, Hits: 4, ClientErrors: 3, ServerErrors: 2, Bytes: 100}}},
		problems: []Problem{{Level: "critical", What: "down", Detail: "refused", Since: utc(310), Until: utc(320)}},
		rows:     []view.IntervalRow{{List: "errors", Count: 2, Route: "*.test", Host: "a.test", Key: "a.test/x", Scheme: "https", Why: "status 500"}},
	})
	check(t, "text", string(r.text()), versionOne)
	r.rows[0].Key = "\nhost\tforged\t1\t1\t1\t1\t1\n"
	check(t, "error with hostile text", r.parse(string(r.text())), nil)
	check(t, "hosts with hostile text", len(r.hosts), 1)
}

func FuzzRecord(f *testing.F) {
	f.Add(versionOne)
	f.Fuzz(func(t *testing.T, text string) {
		var r record
		if r.parse(text) == nil {
			newScan(new(allTime())).add(&r)
			check(t, "error after rewriting", r.parse(string(r.text())), nil)
		}
	})
}

func TestDamageCostsOneRecordAndIsReported(t *testing.T) {
	p, good := newProcess(t, t.TempDir()), frame([]byte(versionOne))
	for i := len(separator) + 1; i < len(good); i++ {
		flipped := slices.Clone(good)
		flipped[i] ^= 0x55
		for _, bad := range [][]byte{good[:i], flipped, make([]byte, i)} {
			p.writeFile(0, totalsFile, slices.Concat(good, bad, good))
			n := p.all().Nodes[0]
			check(t, fmt.Sprintf("records that are read or reported with %q", bad), n.Bytes+100*n.Unreadable, 300)
			check(t, "at most one is lost", n.Unreadable <= 1, true)
		}
	}
	check(t, "expire", p.dir.expire(t.Context(), detailSeconds), nil)
	check(t, "unreadable records of the reduced day", p.all().Nodes[0].Unreadable, 1)
}

func TestNewerFormatIsKept(t *testing.T) {
	p, content := newProcess(t, t.TempDir()), slices.Concat(frame([]byte("record\t2\tanything")), frame([]byte(versionOne)))
	p.writeFile(0, totalsFile, content)
	check(t, "expire", p.dir.expire(t.Context(), detailSeconds), nil)
	check(t, "size", p.size(), int64(len(content)))
	n := p.all().Nodes[0]
	check(t, "bytes and unreadable records", []uint64{n.Bytes, n.Unreadable}, []uint64{100, 1})
}

func oneByte(start int64) []byte {
	return frame((&record{span: span{start, start + intervalSeconds}, hosts: []Host{{"a.test", Counts{Bytes: 1}}}}).text())
}

func TestSizeLimitDropsDetailBeforeTotals(t *testing.T) {
	p := newProcess(t, t.TempDir())
	p.dir.bytesMax = 64 << 10
	for start := int64(0); start < 7*daySeconds; start += daySeconds {
		p.writeFile(start, totalsFile, bytes.Repeat(oneByte(start), 200))
		p.writeFile(start, listsFile, bytes.Repeat([]byte(rand.Text()), 400))
		check(t, "expire", p.dir.expire(t.Context(), start), nil)
		check(t, "the size is within the limit", p.size() <= p.dir.bytesMax, true)
	}
	check(t, "bytes", p.all().Bytes, 1400)
	check(t, "lists", len(p.files("*-0[67].lists.zst")), 2)
	check(t, "the limit is counted", p.stats.Trimmed.Load() > 0, true)
}

func TestOldestDaysAreDeleted(t *testing.T) {
	p := newProcess(t, t.TempDir())
	for i := range int64(daysMax + 2) {
		p.writeFile(i*daySeconds, totalsFile, oneByte(i*daySeconds))
	}
	check(t, "expire", p.dir.expire(t.Context(), 9000*daySeconds), nil)
	check(t, "days", p.all().Bytes, daysMax)
	check(t, "the first two days", p.files("1970-01-0[12]*"), nil)
	check(t, "the first day with records", p.all().Nodes[0].RecordsSince, utc(2*daySeconds))
	complete := p.Report(t.Context(), Query{Since: utc(2 * daySeconds), Until: utc(9 * daySeconds)})
	check(t, "a note for a period that has records", complete.Nodes[0].RecordsSince.IsZero(), true)
}

func TestRecordsThatBeginOnThePeriodsFirstDay(t *testing.T) {
	p := newProcess(t, t.TempDir())
	const first = daySeconds + 9*intervalSeconds
	p.writeFile(daySeconds, totalsFile, oneByte(first))
	report := p.Report(t.Context(), Query{Since: utc(daySeconds), Until: utc(9 * daySeconds)})
	check(t, "the first record", report.Nodes[0].RecordsSince, utc(first))
}
