package logsend

import (
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const badLine = `{"target":"/bad"}` + "\n"

// refuse lets the collector answer with a status to the requests for which isRefused returns true.
func (f *fixture) refuse(status int, isRefused func(lines string) bool) {
	f.respond(func(origin, lines string) int {
		if origin == "collector" && isRefused(lines) {
			return status
		}
		return 200
	})
}

func hasBadLine(lines string) bool { return strings.Contains(lines, badLine) }

// takeRequests returns the number of requests to the collector since the previous call.
func (f *fixture) takeRequests() (count int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	count, f.requests = f.requests, 0
	return count
}

func (f *fixture) wantRefused(s *Sender, count uint64) {
	f.t.Helper()
	if got := s.States()[1].Stats.Refused.Load(); got != count {
		f.t.Errorf("%d lines count as refused, want %d", got, count)
	}
}

// writeFiles writes a segment with a hundred lines each minute.
func (f *fixture) writeFiles(s *Sender, from, to int) {
	for i := from; i < to; i++ {
		f.write(s, numbered(100*i, 100*i+100))
		time.Sleep(61 * time.Second)
	}
}

func TestTenMinutesOfAWrongSettingLoseNoLine(t *testing.T) {
	for _, status := range []int{400, 413} {
		inBubble(t, func(t *testing.T, f *fixture) {
			f.text = "unknown index:\n\tcdn\n"
			s := f.process()
			f.run(s)
			f.writeFiles(s, 0, 2)
			time.Sleep(10 * time.Second)
			f.respond(func(string, string) int { return status })
			f.takeRequests()
			f.writeFiles(s, 2, 12)
			if got := f.takeRequests(); got > 50 {
				t.Errorf("%d requests in ten minutes, want two for each attempt", got)
			}
			state := s.States()[1]
			if !strings.HasSuffix(state.LastError, `: "unknown index: cdn"`) || time.Since(state.RefusingSince) < 8*time.Minute {
				t.Errorf("got %+v, want a refusal with its text", state)
			}
			f.respond(nil)
			time.Sleep(time.Minute)
			f.want("bucket", numbered(0, 1200))
			f.want("collector", numbered(0, 1200))
			f.wantEmptySpool()
			if state := s.States()[1]; state.Trouble != (Trouble{}) {
				t.Errorf("got %+v after the correction, want no trouble", state)
			}
		})
	}
}

// The collector has a size limit, so that each file takes several requests.
func TestSettingThatGoesWrongBetweenAnyTwoRequestsLosesNoLine(t *testing.T) {
	for _, wrongFor := range []int{1, 2, 5, 20} {
		for from := range 8 {
			inBubble(t, func(t *testing.T, f *fixture) {
				request := -1
				f.refuse(400, func(lines string) bool {
					request++
					return len(lines) > 1000 || (from <= request && request < from+wrongFor)
				})
				s := f.process()
				f.run(s)
				f.write(s, numbered(0, 12))
				time.Sleep(3*time.Minute + time.Duration(wrongFor)*backoffMax)
				f.want("collector", numbered(0, 12))
				f.wantEmptySpool()
			})
		}
	}
}

func TestSettingThatGoesWrongWithinALongFileLosesNoLine(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		request := 0
		f.refuse(400, func(string) bool {
			request++
			return request != 2
		})
		s := f.process()
		f.run(s)
		f.write(s, numbered(0, 3*suspectsMax))
		time.Sleep(10 * time.Minute)
		f.respond(nil)
		time.Sleep(time.Minute)
		f.want("collector", numbered(0, 3*suspectsMax))
		f.wantEmptySpool()
	})
}

func TestOneWrongServerBehindABalancerLosesNoLine(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		random := rand.New(rand.NewPCG(1, 2))
		f.refuse(400, func(string) bool { return random.IntN(3) == 0 })
		s := f.process()
		f.run(s)
		f.writeFiles(s, 0, 10)
		time.Sleep(10 * time.Minute)
		f.want("collector", numbered(0, 1000))
	})
}

func TestSizeThatACollectorTakesIsRemembered(t *testing.T) {
	for _, status := range []int{400, 413} {
		inBubble(t, func(t *testing.T, f *fixture) {
			refusals := 0
			f.refuse(status, func(lines string) bool {
				if len(lines) > 4000 {
					refusals++
				}
				return len(lines) > 4000
			})
			s := f.process()
			f.run(s)
			f.writeFiles(s, 0, 1)
			time.Sleep(10 * time.Second)
			f.want("collector", numbered(0, 100))
			learning := refusals
			f.writeFiles(s, 1, 5)
			time.Sleep(10 * time.Second)
			f.want("collector", numbered(0, 500))
			if refusals != learning {
				t.Errorf("%d refusals after the first file, want none", refusals-learning)
			}

			f.respond(nil)
			f.write(s, numbered(500, 16_000))
			time.Sleep(2 * time.Minute)
			f.takeRequests()
			f.writeFiles(s, 160, 165)
			time.Sleep(10 * time.Second)
			if got := f.takeRequests(); got != 5 {
				t.Errorf("%d requests for five files, want one for each after the limit has gone", got)
			}
		})
	}
}

func TestOnlyBadLinesAreDropped(t *testing.T) {
	for name, file := range map[string]string{
		"alone":        badLine,
		"first":        badLine + numbered(1000, 1050),
		"last":         numbered(1000, 1050) + badLine,
		"scattered":    numbered(1000, 1020) + badLine + numbered(1020, 1021) + badLine + numbered(1021, 1050),
		"a long spell": strings.Repeat(badLine, suspectsMax+20) + numbered(1000, 1050),
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fixture) {
				f.text = "cannot parse"
				f.refuse(400, hasBadLine)
				s := f.process()
				f.run(s)
				f.write(s, file)
				time.Sleep(61 * time.Second)
				f.writeFiles(s, 0, 6)
				time.Sleep(time.Minute)
				f.want("bucket", file+numbered(0, 600))
				f.want("collector", strings.ReplaceAll(file, badLine, "")+numbered(0, 600))
				f.wantRefused(s, uint64(strings.Count(file, badLine)))
				f.wantEmptySpool()
				if got := s.States()[1].LastDropAnswer; got != `status 400: "cannot parse"` {
					t.Errorf("the answer to the dropped line is %q", got)
				}
				if got := s.destinations[1].collector.partBytesMax(); got != segmentBytesMax {
					t.Errorf("requests are limited to %d bytes, want no limit", got)
				}
			})
		})
	}
}

// leaveBadLine stops a process whose collector has taken all of a segment but one line.
func (f *fixture) leaveBadLine() {
	f.refuse(400, hasBadLine)
	s := f.process()
	stop := f.run(s)
	f.write(s, numbered(0, 10)+badLine+numbered(10, 20))
	time.Sleep(5 * time.Minute)
	f.wantRefused(s, 0) // the collector has taken nothing since
	if state := s.States()[1]; !state.RefusingSince.IsZero() {
		f.t.Errorf("got %+v, want the collector not to count as refusing", state)
	}
	stop()
}

func TestNextProcessSendsOnlyTheRestOfASegment(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.leaveBadLine()
		f.respond(nil)
		f.process().Flush(t.Context())
		f.want("collector", numbered(0, 20)+badLine)
		f.wantEmptySpool()
	})
}

func TestDamagedListOfTheRestLosesNoLine(t *testing.T) {
	for _, text := range []string{
		"", "[]", "null", `[{"from":0,"to":`, `[{"from":1,"to":232}]`, `[{"from":0,"to":5}]`, `[{"from":-1,"to":0}]`,
		`[{"from":0,"to":99999999}]`, "\x00\x00",
	} {
		inBubble(t, func(t *testing.T, f *fixture) {
			f.leaveBadLine()
			lists, _ := filepath.Glob(filepath.Join(f.dir, "*@collector@rest"))
			if err := os.WriteFile(lists[0], []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			clear(f.files["collector"])
			clear(f.accepted)
			f.respond(nil)
			f.process().Flush(t.Context())
			f.want("collector", numbered(0, 20)+badLine)
		})
	}
}

func TestFullSpoolCountsOnlyTheLinesThatACollectorLacks(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.leaveBadLine()
		s := f.process()
		s.bytesMax = 0
		s.Flush(t.Context())
		if got := s.States()[1].Stats.Overflowed.Load(); got != 1 {
			t.Errorf("%d lines count as dropped, want 1", got)
		}
	})
}

func TestStopLetsADeliveryFinish(t *testing.T) {
	for delay, wantLeft := range map[time.Duration]bool{finishWait - time.Second: false, time.Hour: true} {
		inBubble(t, func(t *testing.T, f *fixture) {
			f.delay = delay
			s := f.process()
			f.write(s, numbered(0, 5))
			_ = s.Writer().Close()
			stop := f.run(s)
			synctest.Wait()
			began := time.Now()
			stop()
			if waited := time.Since(began); waited != min(delay, finishWait) {
				t.Errorf("the stop took %v with an answer after %v", waited, delay)
			}
			if left, _ := filepath.Glob(filepath.Join(f.dir, "*.gz")); (len(left) > 0) != wantLeft {
				t.Errorf("%q are left with an answer after %v", left, delay)
			}
		})
	}
}

func TestSlowDestinationDelaysNoOtherInAStop(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.delay = 2 * time.Second
		s := f.process()
		f.write(s, numbered(0, 5))
		_ = s.Writer().Close()
		stop := f.run(s)
		synctest.Wait()
		f.write(s, numbered(5, 10))
		_ = s.Writer().Close()
		var stopping sync.WaitGroup
		stopping.Go(stop)
		synctest.Wait()
		stopping.Go(func() { s.Flush(t.Context()) })
		synctest.Wait()
		f.want("bucket", numbered(0, 10))
		stopping.Wait()
		f.want("collector", numbered(0, 10))
		f.wantEmptySpool()
	})
}

func TestRetryAfterIsObeyedWithinALimit(t *testing.T) {
	for value, wantRequests := range map[string]int{"120": 5, "86400": 2, "Sat, 01 Jan 2000 01:00:00 GMT": 2} {
		inBubble(t, func(t *testing.T, f *fixture) {
			f.header = http.Header{"Retry-After": {value}}
			f.fail("collector", 429)
			s := f.process()
			f.run(s)
			f.writeEachMinute(s, 0, 10)
			if got := f.takeRequests(); got != wantRequests || !s.States()[1].RefusingSince.IsZero() {
				t.Errorf("Retry-After: %s: %d requests and %+v, want %d and no refusal", value, got, s.States()[1], wantRequests)
			}
		})
	}
}

func TestAnswerIsShortAndShowsNoToken(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.fail("collector", 401)
		f.text = "\x1b[2J/v1/hunter1?key=hunter2: hunter2 or Splunk hunter3 in hunter1 " + strings.Repeat("x", 1<<20)
		d := &destination{Origin: "collector", Path: "/v1/hunter1?key=hunter2"}
		d.Headers = map[string]string{"Authorization": "Splunk hunter3"}
		got := d.post(t.Context(), f, "name", compress([]byte(badLine))).Error()
		if !strings.HasPrefix(got, `status 401: "\x1b[2J***: *** or *** *** in *** xxx`) || len(got) > 330 {
			t.Errorf("got %.400s", got)
		}
	})
}

func TestOnlyDamageCountsAsDamage(t *testing.T) {
	for cut, wantDamaged := range map[int64]uint64{0: 0, 20: 1} {
		inBubble(t, func(t *testing.T, f *fixture) {
			killed := f.process()
			f.write(killed, numbered(0, 10))
			size := killed.writer.fileBytes
			killed.writer.closeFile()
			if err := os.Truncate(f.spoolFiles()[0], size-cut); err != nil {
				t.Fatal(err)
			}
			s := f.process()
			s.Flush(t.Context())
			for _, state := range s.States() {
				if got := state.Stats.Damaged.Load(); got != wantDamaged {
					t.Errorf("%s, %d bytes cut: %d files count as damaged, want %d", state.Origin, cut, got, wantDamaged)
				}
			}
		})
	}
}

// Release 0.12 has written testdata/0.12. Its bucket has taken the first file, and it was killed during the second.
func TestSpoolOfRelease012IsDelivered(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		if err := os.CopyFS(f.dir, os.DirFS("testdata/0.12")); err != nil {
			t.Fatal(err)
		}
		f.process().Flush(t.Context())
		for origin, wanted := range map[string][2]int{"bucket": {0, 2}, "collector": {3, 2}} {
			var got [2]int
			for _, lines := range f.files[origin] {
				got[0] += strings.Count(lines, `"target":"/first"`)
				got[1] += strings.Count(lines, `"target":"/second"`)
			}
			if got != wanted {
				t.Errorf("%s has %v lines of the two files, want %v", origin, got, wanted)
			}
		}
		f.wantEmptySpool()
	})
}
