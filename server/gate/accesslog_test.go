package gate

import (
	"bytes"
	"encoding/json"
	"flag"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"edgecdn/internal/machine"
	"edgecdn/internal/reason"
	"edgecdn/request/message"
)

var update = flag.Bool("update", false, "rewrite golden files")

func logRecords() []record {
	at := time.Date(2026, 11, 22, 10, 30, 0, 123456789, time.UTC)
	client := netip.MustParseAddrPort("192.0.2.7:4711")
	return []record{{
		time: at, client: client, method: "GET", scheme: "https", host: "www.example.com", target: "/a?b=c", version: "HTTP/2.0",
		status: 200, bytes: 1234, duration: 1234567 * time.Nanosecond, timeToFirstByte: 200 * time.Microsecond,
		outcome: &message.Outcome{Hit: true, HasTTL: true, TTL: 59, Tier: "memory"},
		route:   "www.example.com", routePattern: "/*", userAgent: "Mozilla/5.0", referer: "https://example.com/",
	}, {
		time: at, client: client, method: "GET", scheme: "http", host: "a.test", target: "/", version: "HTTP/1.1",
		status: 502, duration: time.Minute, outcome: &message.Outcome{Fwd: message.FwdStale, FwdStatus: 503, Stored: true, Collapsed: true, HasTTL: true, TTL: -3, Detail: reason.Parse("late")},
		route: "a.test", routePattern: "/x", aborted: true,
	}, { // client input must not inject line breaks or terminal escapes
		time: at, client: netip.MustParseAddrPort("[2001:db8::1]:1"), method: "G\"ET", scheme: "http", host: "a\nb", target: "/\"\\\r\n\x00\x1b[31m\x7f\xff\u2028\u009bä",
		version: "HTTP/1.0", status: 400, outcome: &message.Outcome{}, userAgent: "\" - - [forged]\n", referer: "\\",
	}, {
		time: at, method: "GET", scheme: "http", host: strings.Repeat("h", 3), target: "/" + strings.Repeat("x", 2*maxLogValueBytes),
		version: "HTTP/3.0", status: 431, outcome: &message.Outcome{},
	}}
}

func TestAccessLogLines(t *testing.T) {
	for name, format := range map[string]func([]byte, *record) []byte{"json": appendJSON, "combined": appendCombined} {
		t.Run(name, func(t *testing.T) {
			var got []byte
			for _, r := range logRecords() {
				line := format(nil, &r)
				if strings.Count(string(line), "\n") != 1 || line[len(line)-1] != '\n' {
					t.Errorf("not one line: %q", line)
				}
				if name == "json" && !json.Valid(line) {
					t.Errorf("not JSON: %q", line)
				}
				got = append(got, line...)
			}
			golden := filepath.Join("testdata", "access."+name+".golden")
			if *update {
				if err := os.WriteFile(golden, got, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(string(want), string(got)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// FuzzAccessLog checks that any client input yields valid JSON, and lines without control characters.
func FuzzAccessLog(f *testing.F) {
	f.Add("/\"\n", "agent\\\"")
	f.Add("\xff\u2028", "")
	f.Fuzz(func(t *testing.T, target, agent string) {
		r := record{target: target, userAgent: agent, outcome: &message.Outcome{}}
		line := appendJSON(nil, &r)
		var read struct {
			Target string `json:"target"`
		}
		if err := json.Unmarshal(line, &read); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		for _, line := range [][]byte{line, appendCombined(nil, &r)} {
			for i, c := range string(line) {
				if (c < ' ' || 0x7f <= c && c < 0xa0) && i != len(line)-1 {
					t.Fatalf("a control in %q", line)
				}
			}
		}
	})
}

func BenchmarkAccessLog(b *testing.B) {
	l, err := newAccessLog(AccessLog{Path: filepath.Join(b.TempDir(), "access.log")}, nil, new(Stats), slog.New(slog.DiscardHandler))
	if err != nil {
		b.Fatal(err)
	}
	r := logRecords()[0]
	x := &Exchange{listener: &Listener{Gate: new(Gate)}}
	x.Request.Host, x.Request.Target, x.Request.Method, x.Request.Proto = r.host, r.target, r.method, message.HTTP1
	b.ReportAllocs()
	for b.Loop() {
		l.write(x, r.duration)
		l.pendingLines = l.pendingLines[:0]
	}
	_ = l.file.Close()
}

func TestLogTimesMatchTheirLayouts(t *testing.T) {
	at := time.Date(2023, 12, 31, 23, 59, 59, 999_999_999, time.FixedZone("", -3*60*60))
	for range 500 {
		r := record{time: at, outcome: new(message.Outcome)}
		if line, want := string(appendJSON(nil, &r)), at.UTC().Format(`{"time":"2006-01-02T15:04:05.000Z",`); !strings.HasPrefix(line, want) {
			t.Fatalf("got %s, want %s", line, want)
		}
		if line, want := string(appendCombined(nil, &r)), at.UTC().Format("- - - [02/Jan/2006:15:04:05 -0700] "); !strings.HasPrefix(line, want) {
			t.Fatalf("got %s, want %s", line, want)
		}
		at = at.Add(19*time.Hour + 7*time.Minute + 11007*time.Millisecond)
	}
}

func TestOnlyTheJSONLogLooksUpTheCountry(t *testing.T) {
	for format, want := range map[string]int{"json": 1, "combined": 0, "off": 0} {
		l, err := newAccessLog(AccessLog{Format: format}, nil, new(Stats), slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		lookups := 0
		hooks := Hooks{Node: "fra-1", LogCountry: func(netip.Addr) string { lookups++; return "DE" }}
		x := &Exchange{listener: &Listener{Gate: &Gate{hooks: hooks}}}
		l.write(x, 0)
		if lookups != want || strings.Count(string(l.pendingLines), `"country":"DE","node":"fra-1"`) != want {
			t.Errorf("%s: %d lookups for %s", format, lookups, l.pendingLines)
		}
		if n := testing.AllocsPerRun(10, func() { l.pendingLines = l.pendingLines[:0]; l.write(x, 0) }); n != 0 {
			t.Errorf("%s: %v allocations", format, n)
		}
	}
}

func TestLogHasNoPasswords(t *testing.T) {
	for _, format := range []string{"json", "combined"} {
		l, err := newAccessLog(AccessLog{Format: format}, nil, new(Stats), slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		x := &Exchange{listener: &Listener{Gate: new(Gate)}}
		x.Request.Host, x.Request.Target = "user:secret@a.test", "http://user:secret@a.test/"
		x.Request.Fields = []message.Field{{Name: "referer", Value: "https://user:secret@b.test/@page"}}
		l.write(x, 0)
		if line := string(l.pendingLines); strings.Contains(line, "secret") || !strings.Contains(line, `"https://***@b.test/@page"`) {
			t.Errorf("%s: %s", format, line)
		}
		x.Request.Host, x.Request.Target = "a.test", "/logo@2x.png" // as in a hit
		if n := testing.AllocsPerRun(10, func() { l.pendingLines = l.pendingLines[:0]; l.write(x, 0) }); n != 0 {
			t.Errorf("%s: %v allocations", format, n)
		}
	}
}

func TestLogBufferGrowsWithTheMachine(t *testing.T) {
	for _, tt := range []struct {
		cores  int
		memory int64
		want   int
	}{
		{1, 128 << 20, 1 << 20},
		{2, 64 << 30, 1 << 20},
		{8, 16 << 30, 4 << 20},
		{32, 64 << 30, 16 << 20},
		{128, 512 << 20, 1 << 20}, // a container without a CPU quota
		{128, 2 << 30, 4 << 20},
	} {
		if got := logBufferBytes(tt.cores, tt.memory); got != tt.want {
			t.Errorf("%d cores and %d MiB: got %d bytes, want %d", tt.cores, tt.memory>>20, got, tt.want)
		}
	}
}

func TestStalledLogKeepsLinesForEachCore(t *testing.T) {
	const cores = 8
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cores))
	synctest.Test(t, func(t *testing.T) {
		l, err := newAccessLog(AccessLog{}, nil, new(Stats), slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		x := &Exchange{listener: &Listener{Gate: new(Gate)}}
		l.stall(t, &l.file, x)
		for len(l.wake) == 0 {
			l.write(x, 0)
		}
		if got := len(l.pendingLines); got > 512<<10+len(x.logLine) {
			t.Errorf("the writer is woken at %d bytes, want 512 KiB", got)
		}
		l.wantFirstDropAt(t, x, logBufferBytes(cores, machine.Memory()))
	})
}

// failingSpool takes the first line of each write.
type failingSpool struct{ io.WriteCloser }

func (failingSpool) Write(lines []byte) (int, error) {
	return bytes.IndexByte(lines, '\n') + 1, syscall.ENOSPC
}

func TestFullSpoolLeavesTheFileWhole(t *testing.T) {
	stats, path := new(Stats), filepath.Join(t.TempDir(), "access.log")
	l, err := newAccessLog(AccessLog{Path: path}, failingSpool{}, stats, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer l.file.close()
	x := &Exchange{listener: &Listener{Gate: new(Gate)}}
	if n := testing.AllocsPerRun(10, func() { l.pendingLines = l.pendingLines[:0]; l.write(x, 0) }); n != 0 {
		t.Errorf("a request allocates %v times with a spool, want 0", n)
	}
	l.write(x, 0)
	l.write(x, 0)
	l.flush()
	text, _ := os.ReadFile(path)
	if got := bytes.Count(text, []byte("\n")); got != 3 || stats.LogSpoolErrors.Load() != 2 || stats.LogErrors.Load() != 0 {
		t.Errorf("%d lines in the file and %d lost by the spool, want 3 and 2", got, stats.LogSpoolErrors.Load())
	}
}
