package history

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/admin/view"
)

func TestEventsSurviveACrashAndLoseTheirDetails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startProcess(t, t.TempDir())
		want := []Event{{utc(time.Now().Unix()), Measure, "block by ops", "192.0.2.1%0Aevent", []string{"a"}}}
		p.AddEvent(Measure, "block by ops", "192.0.2.1\nevent")
		synctest.Wait()
		check(t, "events for the next process", newProcess(t, p.cfg.Dir).all().Events, want)
		check(t, "events", p.all().Events, want)
		limited := allTime()
		limited.AllowedHosts = []string{"a.test"}
		check(t, "events for a token with hosts", p.Report(t.Context(), limited).Events, nil)
		pass(9 * day)
		want[0].Detail = ""
		check(t, "old events", p.all().Events, want)
	})
}

func TestFrequentPurgesDisplaceNoOtherEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startProcess(t, t.TempDir())
		p.AddEvent(Start, "start", "")
		pass(time.Second / 2) // so that no event coincides with the end of an interval
		for i := range 3590 {
			p.AddEvent(Purge, fmt.Sprint("purge ", i), "")
			pass(time.Second)
		}
		p.AddEvent(Reload, "reload", "")
		p.AddEvent(Reload, "reload", "")
		events := p.all().Events
		check(t, "events", len(events), eventsMax+2)
		check(t, "first and last", []string{events[0].What, events[eventsMax].What, events[eventsMax+1].What}, []string{"start", "purge 3318", "reload"})
		check(t, "dropped", p.stats.Trimmed.Load(), 3590-12*eventsPerIntervalMax)
	})
}

func TestEventsWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent := filepath.Join(t.TempDir(), "absent")
		p := startProcess(t, filepath.Join(parent, "history"))
		for i := range 15 {
			p.AddEvent(Reload, fmt.Sprint(i), "")
			pass(time.Second)
		}
		check(t, "failed writes", p.stats.WriteErrors.Load(), 1)
		check(t, "mkdir", os.Mkdir(parent, 0o700), nil)
		pass(interval)
		check(t, "events", len(newProcess(t, p.cfg.Dir).all().Events), 15)
		p.off.Store(true)
		p.AddEvent(Reload, "while off", "")
		p.stop()
		check(t, "events while off", len(newProcess(t, p.cfg.Dir).all().Events), 15)
	})
}

func TestRowHasTheMostFrequentReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startProcess(t, t.TempDir())
		for why := range strings.FieldsSeq("new cookie cookie stale cookie stale") {
			p.lock.Lock()
			p.rows = []view.IntervalRow{{List: "fetches", Key: "a.test/", Why: why, Count: 10}}
			p.lock.Unlock()
			pass(interval)
		}
		check(t, "rows", p.all().Top["fetches"], []Row{{Key: "a.test/", Count: 60, Why: "cookie"}})
	})
}

func TestPeriodInWords(t *testing.T) {
	now := time.Date(2026, 3, 1, 0, 30, 0, 0, time.FixedZone("", 7200))
	for period, want := range map[Period]string{
		{Since: "yesterday", Until: "today"}: "Feb 28 00:00:00 Mar  1 00:00:00", {Since: "today", Until: "now"}: "Mar  1 00:00:00 Mar  1 00:30:00",
	} {
		since, until, err := period.Resolve(now)
		check(t, "error", err, nil)
		check(t, period.Since, since.Format(time.Stamp)+" "+until.Format(time.Stamp), want)
	}
}
