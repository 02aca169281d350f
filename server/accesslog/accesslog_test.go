package accesslog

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

func logRecords() []Record {
	at := time.Date(2026, 11, 22, 10, 30, 0, 123456789, time.UTC)
	client := netip.MustParseAddrPort("192.0.2.7:4711")
	return []Record{{
		Time: at, Client: client, Method: "GET", Scheme: "https", Host: "www.example.com", Target: "/a?b=c", Version: "HTTP/2.0",
		Status: 200, Bytes: 1234, Duration: 1234567 * time.Nanosecond, TimeToFirstByte: 200 * time.Microsecond,
		Outcome: &message.Outcome{Hit: true, HasTTL: true, TTL: 59, Tier: "memory"},
		Route:   "www.example.com", RoutePattern: "/*", UserAgent: "Mozilla/5.0", Referer: "https://example.com/",
	}, {
		Time: at, Client: client, Method: "GET", Scheme: "http", Host: "a.test", Target: "/", Version: "HTTP/1.1",
		Status: 502, Duration: time.Minute, Outcome: &message.Outcome{Fwd: message.FwdStale, FwdStatus: 503, Stored: true, Collapsed: true, HasTTL: true, TTL: -3, Detail: reason.Parse("late")},
		Route: "a.test", RoutePattern: "/x", Aborted: true,
	}, { // client input must not inject line breaks or terminal escapes
		Time: at, Client: netip.MustParseAddrPort("[2001:db8::1]:1"), Method: "G\"ET", Scheme: "http", Host: "a\nb", Target: "/\"\\\r\n\x00\x1b[31m\x7f\xff\u2028\u009bä",
		Version: "HTTP/1.0", Status: 400, Outcome: &message.Outcome{}, UserAgent: "\" - - [forged]\n", Referer: "\\",
	}, {
		Time: at, Method: "GET", Scheme: "http", Host: strings.Repeat("h", 3), Target: "/" + strings.Repeat("x", 2*maxLogValueBytes),
		Version: "HTTP/3.0", Status: 431, Outcome: &message.Outcome{},
	}}
}

// testRequest is logged again and again, with the same buffer.
type testRequest struct {
	Record
	line []byte
}

func newTestRequest() *testRequest {
	return &testRequest{Record: Record{Outcome: new(message.Outcome)}}
}

func (x *testRequest) writeTo(l *Log) { x.line = l.Write(&x.Record, x.line) }

func TestAccessLogLines(t *testing.T) {
	for name, format := range map[string]func([]byte, *Record) []byte{"json": appendJSON, "combined": appendCombined} {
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
		r := Record{Target: target, UserAgent: agent, Outcome: &message.Outcome{}}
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
	l, err := Open("json", filepath.Join(b.TempDir(), "access.log"), nil, new(Stats), slog.New(slog.DiscardHandler))
	if err != nil {
		b.Fatal(err)
	}
	r := logRecords()[0]
	x := &testRequest{Record: r}
	b.ReportAllocs()
	for b.Loop() {
		x.writeTo(l)
		l.pendingLines = l.pendingLines[:0]
	}
	_ = l.file.Close()
}

func TestLogTimesMatchTheirLayouts(t *testing.T) {
	at := time.Date(2023, 12, 31, 23, 59, 59, 999_999_999, time.FixedZone("", -3*60*60))
	for range 500 {
		r := Record{Time: at, Outcome: new(message.Outcome)}
		if line, want := string(appendJSON(nil, &r)), at.UTC().Format(`{"time":"2006-01-02T15:04:05.000Z",`); !strings.HasPrefix(line, want) {
			t.Fatalf("got %s, want %s", line, want)
		}
		if line, want := string(appendCombined(nil, &r)), at.UTC().Format("- - - [02/Jan/2006:15:04:05 -0700] "); !strings.HasPrefix(line, want) {
			t.Fatalf("got %s, want %s", line, want)
		}
		at = at.Add(19*time.Hour + 7*time.Minute + 11007*time.Millisecond)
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
		l, err := Open("json", "", nil, new(Stats), slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		x := newTestRequest()
		l.stall(t, &l.file, x)
		for len(l.wake) == 0 {
			x.writeTo(l)
		}
		if got := len(l.pendingLines); got > 512<<10+len(x.line) {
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
	l, err := Open("json", path, failingSpool{}, stats, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer l.file.close()
	x := newTestRequest()
	if n := testing.AllocsPerRun(10, func() { l.pendingLines = l.pendingLines[:0]; x.writeTo(l) }); n != 0 {
		t.Errorf("a request allocates %v times with a spool, want 0", n)
	}
	x.writeTo(l)
	x.writeTo(l)
	l.flush()
	text, _ := os.ReadFile(path)
	if got := bytes.Count(text, []byte("\n")); got != 3 || stats.SpoolErrors.Load() != 2 || stats.Errors.Load() != 0 {
		t.Errorf("%d lines in the file and %d lost by the spool, want 3 and 2", got, stats.SpoolErrors.Load())
	}
}
