package history

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/admin/view"
)

func story(t *testing.T, test func(t *testing.T, p *process)) {
	synctest.Test(t, func(t *testing.T) { test(t, startProcess(t, filepath.Join(t.TempDir(), "history"))) })
}

func TestSpikeIsFoundAfterARestart(t *testing.T) {
	story(t, func(t *testing.T, p *process) {
		p.serve("a.test", "early", 1)
		pass(2 * time.Hour)
		p.serve("a.test", "culprit", 5000)
		check(t, "bytes with the current interval", p.all().Bytes, 5001)
		p.stop()
		p = startProcess(t, p.cfg.Dir)
		pass(10 * time.Minute)
		p.serve("a.test", "late", 2)
		q := allTime()
		q.Since, q.Until, _ = Period{Since: "01:56", Until: "02:10"}.Resolve(time.Now().UTC())
		r := p.Report(t.Context(), q)
		check(t, "clients", r.Top["client-bytes"], []Row{{Key: "culprit", Count: 5000}})
		check(t, "series", r.Series.Points, []Counts{{}, {Requests: 1, Bytes: 5000}, {}})
		check(t, "start", r.Since.Format("15:04"), "01:55")
	})
}

func TestKillLosesOnlyTheCurrentInterval(t *testing.T) {
	story(t, func(t *testing.T, p *process) {
		for range 14 {
			p.serve("a.test", "c", 1)
			pass(time.Minute)
		}
		check(t, "minutes on disk", newProcess(t, p.cfg.Dir).all().Bytes, 10)
	})
}

func TestTwoProcessesAddUp(t *testing.T) {
	story(t, func(t *testing.T, old *process) {
		began := time.Now().UTC().Truncate(interval)
		old.serve("a.test", "c", 7)
		old.HandOver()
		p := startProcess(t, old.cfg.Dir)
		check(t, "bytes after the handover", p.all().Bytes, 7)
		for range 11 {
			old.serve("a.test", "c", 100)
			p.serve("a.test", "c", 10000)
			pass(time.Minute)
		}
		check(t, "bytes while both run", p.all().Bytes, 111107)
		old.stop()
		want := Node{Name: "a", RecordsSince: began, Requests: 23, Bytes: 111107, PeerBytes: 23}
		check(t, "node", p.all().Nodes, []Node{want})
	})
}

func TestClockStepsLoseNothing(t *testing.T) {
	story(t, func(t *testing.T, p *process) {
		for _, offset := range []time.Duration{0, -time.Hour, 900 * day, 0, -900 * day, 0} {
			p.serve("a.test", "c", 1)
			pass(interval)
			p.clockOffset.Store(int64(offset))
			p.serve("a.test", "c", 1)
			pass(3 * interval)
		}
		check(t, "bytes on disk", newProcess(t, p.cfg.Dir).all().Bytes, 12)
		pass(2 * time.Hour)
		check(t, "lists of the right day", len(p.files("2000-01-01.lists.zst")), 1)
		check(t, "lists of wrong years", append(p.files("1997*lists*"), p.files("2002*lists*")...), nil)
		check(t, "bytes", p.all().Bytes, 12)
	})
}

func TestAddressesExpireAndTotalsStay(t *testing.T) {
	story(t, func(t *testing.T, p *process) {
		p.setProblems(view.Problem{What: "flood", Detail: "from 192.0.2.1"})
		for range 3 {
			p.serve("a.test", "192.0.2.1", 100)
			pass(interval)
			p.setProblems() // a check at the very end of the last interval could begin a fourth
		}
		p.stop()
		pass(7*day + 23*time.Hour)
		p = startProcess(t, p.cfg.Dir)
		check(t, "clients on the eighth day", len(p.all().Top["client-bytes"]), 1)
		p.off.Store(true) // expiry continues, and nothing is added
		p.serve("a.test", "192.0.2.1", 100)
		check(t, "answer", p.all().Nodes[0].Missing, "history is off")
		pass(2 * time.Hour)
		p.off.Store(false)
		check(t, "files", p.files("*"), p.files("2000-01-01.totals.zst"))
		start := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
		r := p.Report(t.Context(), Query{Since: start, Until: start.Add(interval)})
		check(t, "bytes, their period, and a share in the series", []any{r.Bytes, r.Until.Sub(r.Since), r.Series.Points[0].Bytes}, []any{uint64(300), 3 * interval, uint64(100)})
		check(t, "problem", r.Problems[0].What+r.Problems[0].Detail, "flood")
	})
}

func TestProblemsHaveAStartAndAnEnd(t *testing.T) {
	story(t, func(t *testing.T, p *process) {
		down := view.Problem{Level: view.Critical, What: "origin\tis down"}
		p.setProblems(down)
		pass(12 * time.Minute)
		p.setProblems()
		pass(10 * time.Minute)
		p.setProblems(down)
		pass(time.Minute)
		var got []string
		for _, seen := range p.all().Problems {
			got = append(got, fmt.Sprintf("%s %s %v", seen.Since.Format("04:05"), seen.Until.Format("04:05"), seen.Ongoing))
		}
		check(t, "problems", got, []string{"00:10 12:00 false", "22:10 23:01 true"})
	})
}

func TestManyWarningsDoNotHideAnOutage(t *testing.T) {
	all := []Problem{{Level: view.Critical, What: "outage"}}
	for i := range 2 * problemsMax {
		all = append(all, Problem{Level: view.Warning, What: fmt.Sprint(i), Since: utc(1), Until: utc(1)})
	}
	all = joinProblems(all)
	check(t, "count and first", fmt.Sprint(len(all), all[0].What), fmt.Sprint(problemsMax, "outage"))
}

func TestTotalsWaitForAnUnwritableDisk(t *testing.T) {
	story(t, func(t *testing.T, p *process) {
		check(t, "block the directory", os.WriteFile(p.cfg.Dir, nil, 0o600), nil)
		for range 60 {
			p.serve("a.test", "c", 1)
			pass(time.Hour)
		}
		check(t, "an error is reported", p.WriteError() != nil, true)
		p.mu.Lock()
		waiting := len(p.unwritten)
		p.mu.Unlock()
		check(t, "records in memory", waiting, detailedUnwrittenMax+2)
		os.Remove(p.cfg.Dir)
		check(t, "bytes in memory", p.all().Bytes, 60)
		pass(interval)
		check(t, "error", p.WriteError(), nil)
		check(t, "bytes on disk", newProcess(t, p.cfg.Dir).all().Bytes, 60)
		check(t, "bytes in all", p.all().Bytes, 60)
	})
}

func TestFullDisk(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=512k"); err != nil {
		t.Skip("SKIPPED: cannot mount a tmpfs:", err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	synctest.Test(t, func(t *testing.T) {
		p, filler := startProcess(t, dir), filepath.Join(dir, "filler")
		p.serve("a.test", "c", 1)
		pass(interval)
		os.WriteFile(filler, make([]byte, 1<<20), 0o600)
		for range 30 { // one write ends in the middle of a record
			for host := range 1000 {
				p.serve(fmt.Sprint(host*host*7919), "c", 1)
			}
			pass(interval)
		}
		check(t, "an error is reported", p.WriteError() != nil, true)
		check(t, "bytes while it is full", p.all().Bytes, 30001)
		os.Remove(filler)
		p.stop()
		node := newProcess(t, dir).all().Nodes[0]
		check(t, "bytes and unreadable records", []uint64{node.Bytes, node.Unreadable}, []uint64{30001, 0})
	})
}

func TestStalledDisk(t *testing.T) {
	story(t, func(t *testing.T, p *process) {
		p.diskSlot <- struct{}{} // a call that does not return
		for range 3 {
			p.serve("a.test", "c", 1)
			pass(interval)
		}
		check(t, "error", p.WriteError(), errStalled)
		answers := make(chan string)
		for range queriesMax {
			go func() { answers <- p.all().Nodes[0].Missing }()
		}
		synctest.Wait()
		check(t, "answer beyond the limit", p.all().Nodes[0].Missing, "too many queries")
		for range queriesMax {
			check(t, "answer", <-answers, "its disk or CPU is too slow")
		}
		<-p.diskSlot
		pass(interval)
		check(t, "bytes on disk", newProcess(t, p.cfg.Dir).all().Bytes, 3)
		p.diskSlot <- struct{}{}
		began := time.Now()
		p.stop()
		check(t, "time to stop", time.Since(began), lastWriteTimeout)
	})
}

func TestLimitedTokenSeesOnlyItsHosts(t *testing.T) {
	p := newProcess(t, t.TempDir())
	p.setProblems(view.Problem{What: "other.test is down"})
	for i := range 30 {
		p.serve("other.test", fmt.Sprint("theirs", i), 1000)
		p.serve(fmt.Sprint("site", i), "crawler", 100)
	}
	p.serve("www.own.test", "ours", 200)
	p.rows = append(p.rows, view.IntervalRow{List: "requests", Route: "www.own.test", Host: "alias.test", Key: "alias.test/", Count: 1})
	check(t, "first client of all hosts", p.all().Top["client-bytes"][0], Row{Key: "crawler", Count: 3000})
	q := allTime()
	q.AllowedHosts = []string{"*.own.test"}
	r := p.Report(t.Context(), q)
	var series Counts
	for _, point := range r.Series.Points {
		series.add(point)
	}
	own := Counts{Requests: 1, Bytes: 200}
	check(t, "series", series, own)
	check(t, "hosts", r.Hosts, []Host{{"www.own.test", own}})
	check(t, "nodes", r.Nodes, []Node{{Name: "a", RecordsSince: p.all().Nodes[0].RecordsSince, Counts: own}})
	check(t, "rows", append(r.Top["requests"], r.Top["client-bytes"]...), []Row{{Key: "ours", Count: 200}})
	check(t, "problems", r.Problems, nil)
}

func TestPeriods(t *testing.T) {
	now := time.Date(2026, 12, 27, 2, 30, 0, 0, time.FixedZone("", 3600))
	for p, want := range map[Period]string{
		{}: "12-01 01:00 12-27 02:30", {Month: "2026-2"}: "02-01 01:00 03-01 01:00",
		{Since: "12h"}: "12-26 14:30 12-27 02:30", {Since: " 7d", Until: "-1h"}: "12-20 02:30 12-27 01:30",
		{Since: "2:00", Until: "03:00"}: "12-27 02:00 12-27 03:00", {Since: "23:00", Until: "01:00"}: "12-26 23:00 12-27 01:00",
		{Since: "2026-12-24 02:00", Until: "03:00"}: "12-24 02:00 12-24 03:00", {Since: "2026-12-24", Until: "2026-12-25T00:00:00.000Z"}: "12-24 00:00 12-25 01:00",
		{Since: "1w", Until: "1 day 12h"}: "12-20 02:30 12-25 14:30", {Since: "5 min"}: "12-27 02:25 12-27 02:30",
		{Since: "7"}: "", {Since: "01/02/2026"}: "", {Until: "1h"}: "", {Since: "1h", Until: "2h"}: "", {Since: "0001-01-01"}: "", {Month: "2026-13"}: "", {Month: "2026-12", Since: "1h"}: "",
	} {
		got := ""
		if since, until, err := p.Resolve(now); err == nil {
			got = since.In(now.Location()).Format("01-02 15:04 ") + until.In(now.Location()).Format("01-02 15:04")
		}
		check(t, fmt.Sprint(p), got, want)
	}
}
