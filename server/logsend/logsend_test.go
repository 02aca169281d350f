package logsend

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
)

// receivers plays the origins "bucket" and "collector".
type receivers struct {
	t  *testing.T
	mu sync.Mutex
	// answer returns the status for a delivery, or 0 to hang. nil accepts all.
	answer   func(origin, lines string) int
	files    map[string]map[string]string // by origin and name
	accepted map[string]int               // including repetitions
	requests int                          // to the collector

	// The collector's responses have this delay, header and body.
	delay  time.Duration
	header http.Header
	text   string
}

func (r *receivers) IsBucket(origin string) bool { return origin == "bucket" }

func (r *receivers) PutObject(ctx context.Context, origin, name, _ string, body []byte) error {
	status, err := r.receive(ctx, origin, name, body)
	if err == nil && status != 200 {
		return fmt.Errorf("the bucket responded %d", status)
	}
	return err
}

func (r *receivers) Post(ctx context.Context, origin, _ string, fields []message.Field, body []byte) (*http.Response, error) {
	name, _ := message.Get(fields, "idempotency-key")
	status, err := r.receive(ctx, origin, name, body)
	if err != nil {
		return nil, err
	}
	select {
	case <-time.After(r.delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return &http.Response{StatusCode: status, Header: r.header, Body: io.NopCloser(strings.NewReader(r.text))}, nil
}

func (r *receivers) receive(ctx context.Context, origin, name string, body []byte) (int, error) {
	lines, err := gunzipOneStream(body)
	if err != nil || !strings.HasSuffix(lines, "\n") || len(lines) > 4<<20 {
		r.t.Errorf("%s: %d bytes and the error %v, want whole lines of up to 4 MiB", name, len(lines), err)
	}
	status := r.record(origin, name, lines)
	if status == 0 {
		<-ctx.Done()
		return 0, ctx.Err()
	}
	return status, nil
}

func (r *receivers) record(origin, name, lines string) (status int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	status = 200
	if origin == "collector" {
		r.requests++
	}
	if r.answer != nil {
		status = r.answer(origin, lines)
	}
	if status != 200 {
		return status
	}
	if earlier, repeated := r.files[origin][name]; repeated && earlier != lines {
		r.t.Errorf("%s is repeated with other lines", name)
	}
	r.files[origin][name] = lines
	r.accepted[origin]++
	return status
}

// gunzipOneStream reads as a collector that ignores further streams does.
func gunzipOneStream(body []byte) (string, error) {
	reader, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	reader.Multistream(false)
	text, err := io.ReadAll(reader)
	return string(text), err
}

func (r *receivers) respond(answer func(origin, lines string) int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.answer = answer
}

// fail lets one origin answer with a status.
func (r *receivers) fail(failing string, status int) {
	r.respond(func(origin, _ string) int {
		if origin == failing {
			return status
		}
		return 200
	})
}

// want checks that an origin has received exactly these lines, each once.
func (r *receivers) want(origin, lines string) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	got := slices.Sorted(strings.Lines(strings.Join(slices.Collect(maps.Values(r.files[origin])), "")))
	if want := slices.Sorted(strings.Lines(lines)); !slices.Equal(got, want) {
		r.t.Errorf("%s has %d lines, want %d: %.200q", origin, len(got), len(want), strings.Join(got, ""))
	}
	if r.accepted[origin] != len(r.files[origin]) {
		r.t.Errorf("%s got %d files in %d deliveries, want no repetition", origin, len(r.files[origin]), r.accepted[origin])
	}
}

type fixture struct {
	*receivers
	dir string
}

func inBubble(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		r := &receivers{t: t, accepted: map[string]int{}}
		r.files = map[string]map[string]string{"bucket": {}, "collector": {}}
		test(t, &fixture{r, filepath.Join(t.TempDir(), "logs")})
	})
}

// process returns the Sender of a new process.
func (f *fixture) process() *Sender {
	cfg := Config{Dir: f.dir, Node: "fra-1", Destinations: []Destination{{Origin: "bucket"}, {Origin: "collector"}}, Origins: f}
	return New(cfg, slog.New(slog.DiscardHandler))
}

func (f *fixture) run(s *Sender) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = s.Run(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	f.t.Cleanup(stop)
	return stop
}

func (f *fixture) write(s *Sender, lines string) {
	f.t.Helper()
	if n, err := s.Writer().Write([]byte(lines)); n != len(lines) || err != nil {
		f.t.Fatalf("wrote %d of %d bytes: %v", n, len(lines), err)
	}
}

// writeEachMinute writes one segment for each of the numbered lines.
func (f *fixture) writeEachMinute(s *Sender, from, to int) {
	for i := from; i < to; i++ {
		f.write(s, numbered(i, i+1))
		time.Sleep(61 * time.Second)
	}
}

func (f *fixture) spoolFiles() []string {
	names, _ := filepath.Glob(filepath.Join(f.dir, "*"))
	return names
}

func (f *fixture) wantEmptySpool() {
	f.t.Helper()
	if left := f.spoolFiles(); len(left) > 0 {
		f.t.Errorf("the spool has %q, want nothing", left)
	}
}

func numbered(from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		fmt.Fprintf(&b, `{"target":"/%d","user_agent":"%0200d"}`+"\n", i, 0)
	}
	return b.String()
}

func TestSegmentsEndBySizeOrAge(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		s := f.process()
		f.run(s)
		lines := numbered(0, 40_000) // 9 MB in one write
		f.write(s, lines)
		time.Sleep(11 * time.Second)
		if got := s.States()[0].Stats.Delivered.Load(); got != 2 {
			t.Errorf("%d segments are delivered at once, want the 2 that are full", got)
		}
		time.Sleep(time.Minute)
		f.want("bucket", lines)
		f.want("collector", lines)
		f.wantEmptySpool()
		for name := range f.files["bucket"] {
			form := regexp.MustCompile(`^2000-01-01/fra-1-20000101T000000\.\w{8}-00000[123]\.ndjson\.gz$`)
			if !form.MatchString(name) || f.files["collector"][name] == "" {
				t.Errorf("the object %q: want the form %s, also as the idempotency key", name, form)
			}
		}
	})
}

func TestOutageOfOneDestinationDelaysOnlyThatOne(t *testing.T) {
	for _, status := range []int{503, 400, 401, 404, 413, 429, 302, 0} {
		inBubble(t, func(t *testing.T, f *fixture) {
			f.fail("collector", status)
			s := f.process()
			f.run(s)
			f.writeEachMinute(s, 0, 10)
			time.Sleep(10 * time.Second)
			f.want("bucket", numbered(0, 10))
			bucket, collector := s.States()[0], s.States()[1]
			if !bucket.WaitingSince.IsZero() || time.Since(collector.WaitingSince) < 9*time.Minute || collector.LastError == "" {
				t.Errorf("status %d: %+v and %+v, want only the collector to be late", status, bucket, collector)
			}
			if got := collector.Stats.Failures.Load(); got == 0 || got > 25 {
				t.Errorf("status %d: %d attempts in ten minutes, want a backoff", status, got)
			}
			f.respond(nil)
			time.Sleep(3 * time.Minute)
			f.want("collector", numbered(0, 10))
			f.wantEmptySpool()
			if state := s.States()[1]; !state.WaitingSince.IsZero() || state.LastError != "" {
				t.Errorf("status %d: %+v after the outage, want no delay", status, state)
			}
		})
	}
}

func TestRestartLosesAndRepeatsNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.fail("collector", 503)
		old := f.process()
		stop := f.run(old)
		f.writeEachMinute(old, 0, 3)
		time.Sleep(10 * time.Second)
		f.write(old, numbered(3, 4))
		stop()
		f.respond(nil)
		next := f.process()
		f.run(next)
		f.write(next, numbered(4, 5))
		time.Sleep(20 * time.Second)
		f.want("collector", numbered(0, 3)) // the old process still has its segment open
		f.write(old, numbered(5, 6))
		_ = old.Writer().Close()
		time.Sleep(time.Minute)
		f.want("bucket", numbered(0, 6))
		f.want("collector", numbered(0, 6))
		f.wantEmptySpool()
	})
}

func TestNodesWithOneNameKeepTheirObjectsApart(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		for i := range 2 {
			f.dir = t.TempDir()
			s := f.process()
			f.write(s, numbered(i, i+1))
			_ = s.Writer().Close()
			s.Flush(t.Context())
			f.wantEmptySpool()
		}
		f.want("bucket", numbered(0, 2))
	})
}

func TestCrashLeavesWholeLines(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		killed := f.process()
		var sizes []int
		for i := range 3 {
			f.write(killed, numbered(10*i, 10*i+10))
			sizes = append(sizes, int(killed.writer.fileBytes))
		}
		killed.writer.closeFile()
		path := f.spoolFiles()[0]
		content, _ := os.ReadFile(path)
		for size := 1; size <= len(content); size++ {
			for _, tail := range []string{"", "\x00\x00\x00\x00\x00\x00"} { // a power failure can leave zeros
				if err := os.WriteFile(path, append(content[:size:size], tail...), 0o600); err != nil {
					t.Fatal(err)
				}
				clear(f.files["bucket"])
				clear(f.files["collector"])
				f.process().Flush(t.Context())
				got := strings.Join(slices.Collect(maps.Values(f.files["bucket"])), "")
				flushed, _ := slices.BinarySearch(sizes, size+1)
				if !strings.HasPrefix(got, numbered(0, 10*flushed)) || (tail == "" && !strings.HasPrefix(numbered(0, 30), got)) {
					t.Fatalf("of %d bytes: %q, want at least the %d flushed lines", size, got, 10*flushed)
				}
				f.wantEmptySpool()
			}
		}
	})
}

func TestFailingSegmentHoldsUpNoOther(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.respond(func(_, lines string) int {
			if strings.Contains(numbered(0, 5), lines) {
				return 500
			}
			return 200
		})
		s := f.process()
		f.run(s)
		f.writeEachMinute(s, 0, 8)
		time.Sleep(time.Minute)
		f.want("collector", numbered(5, 8))
	})
}

func TestFullSpoolDropsTheOldestLines(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.fail("collector", 503)
		s := f.process()
		s.bytesMax = 3 * chargedBytesMin
		f.run(s)
		f.writeEachMinute(s, 0, 5)
		time.Sleep(10 * time.Second)
		f.respond(nil)
		time.Sleep(time.Minute)
		f.want("bucket", numbered(0, 5))
		f.want("collector", numbered(2, 5))
		bucket, collector := s.States()[0].Stats.Overflowed.Load(), s.States()[1].Stats.Overflowed.Load()
		if bucket != 0 || collector != 2 {
			t.Errorf("%d and %d lines count as dropped, want 0 and 2", bucket, collector)
		}
	})
}

func TestSpoolLeavesSpaceForOthers(t *testing.T) {
	const miB = 1 << 20
	for _, c := range []struct{ used, free, want int64 }{{0, 100_000, 1024}, {100, 300, 200}, {300, 100, 200}, {1, 0, 8}} {
		if got := spoolLimit(c.used*miB, c.free*miB); got != c.want*miB {
			t.Errorf("%d MiB used and %d MiB free: a limit of %d MiB, want %d", c.used, c.free, got/miB, c.want)
		}
	}
}

func TestFailedWriteLosesOnlyItsLines(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		s := f.process()
		f.run(s)
		synctest.Wait() // for the first scan: closing the file releases its lock, which a real failure does not
		f.write(s, numbered(0, 2))
		_ = s.writer.file.Close()
		if n, err := s.Writer().Write([]byte(numbered(2, 4))); n != 0 || !errors.Is(err, os.ErrClosed) {
			t.Errorf("wrote %d bytes with the error %v, want none and the file's error", n, err)
		}
		f.write(s, numbered(4, 6))
		time.Sleep(2 * time.Minute)
		f.want("bucket", numbered(0, 2)+numbered(4, 6))
	})
}

func TestSpoolIsPrivateAndSparesOtherFiles(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		s := f.process()
		f.write(s, numbered(0, 1))
		for _, path := range append(f.spoolFiles(), f.dir) {
			if info, err := os.Stat(path); err != nil || info.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s: %v, %v; want access only for the owner", path, info.Mode(), err)
			}
		}
		other := filepath.Join(f.dir, "access.ndjson.gz")
		if err := os.WriteFile(other, []byte("the operator's"), 0o600); err != nil {
			t.Fatal(err)
		}
		_ = s.Writer().Close()
		s.Flush(t.Context())
		if left := f.spoolFiles(); !slices.Equal(left, []string{other}) {
			t.Errorf("the spool has %q, want only %s", left, other)
		}
	})
}
