package accesslog

import (
	"bytes"
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

// stalledOutput blocks each write until it is closed.
type stalledOutput chan struct{}

func (o stalledOutput) Write(lines []byte) (int, error) {
	<-o
	return len(lines), nil
}

func (o stalledOutput) Close() error {
	close(o)
	return nil
}

// burstLog returns a log without outputs and without a writer, whose limits are 1 and 2 MiB.
func burstLog(t *testing.T) (*Log, *testRequest) {
	l, err := Open("json", "", nil, new(Stats), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	l.file.WriteCloser = nil
	l.pendingBytesMax = 1 << 20
	l.burstBytesMax = 2 << 20
	return l, newTestRequest()
}

// stall makes the writer block in an output until the test ends.
func (l *Log) stall(t *testing.T, output *logOutput, x *testRequest) {
	output.WriteCloser = make(stalledOutput)
	t.Cleanup(output.close)
	x.writeTo(l)
	go l.flush()
	synctest.Wait()
}

// wantFirstDropAt adds lines until one is dropped.
func (l *Log) wantFirstDropAt(t *testing.T, x *testRequest, want int) {
	t.Helper()
	for l.stats.Dropped.Load() == 0 {
		x.writeTo(l)
	}
	if got := len(l.pendingLines); got > want || got+len(x.line) <= want {
		t.Errorf("the first line is dropped at %d bytes, want %d", got, want)
	}
}

func TestLogKeepsABurstWhileItsWriterWaitsForAProcessor(t *testing.T) {
	l, x := burstLog(t)
	l.wantFirstDropAt(t, x, l.burstBytesMax)
	l.pendingBytesMax = 512 << 10
	for range 3 {
		l.flush()
	}
	if held := cap(l.pendingLines) + cap(l.spareBuffer); held > 2*l.pendingBytesMax {
		t.Errorf("the log holds %d bytes after the burst, want at most %d", held, 2*l.pendingBytesMax)
	}
}

func TestSpoolIsStalledOnlyAfterItsTimeToCompress(t *testing.T) {
	for wait, want := range map[time.Duration]int{spoolWriteTime / 2: 2 << 20, spoolWriteTime: 1 << 20} {
		synctest.Test(t, func(t *testing.T) {
			l, x := burstLog(t)
			l.stall(t, &l.spool, x)
			<-time.After(wait)
			l.wantFirstDropAt(t, x, want)
		})
	}
}

func TestOneSitesFloodDropsOnlyItsOwnLines(t *testing.T) {
	for _, stallsFirst := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			l, flood := burstLog(t)
			flood.Route = "flood.test"
			quiet := newTestRequest()
			quiet.Route = "quiet.test"
			limit := l.burstBytesMax
			if stallsFirst {
				l.stall(t, &l.file, flood)
				limit = l.pendingBytesMax
			}
			l.wantFirstDropAt(t, flood, limit)
			const quietLines = 500
			for range quietLines {
				flood.writeTo(l)
				quiet.writeTo(l)
			}
			got := bytes.Count(l.pendingLines, []byte("quiet.test"))
			dropped := l.stats.Dropped.Load()
			if got != quietLines || dropped != quietLines+1 {
				t.Errorf("got %d lines of the quiet site and %d drops, want %d and %d", got, dropped, quietLines, quietLines+1)
			}
		})
	}
}

func TestExtraRoomOfTheLogIsLimitedAndRenewed(t *testing.T) {
	l, x := burstLog(t)
	for range 2 {
		l.stats.Dropped.Store(0)
		x.Route = ""
		l.wantFirstDropAt(t, x, l.burstBytesMax)
		for site := range 5000 {
			x.Route = strconv.Itoa(site)
			x.writeTo(l)
		}
		want := l.burstBytesMax + l.pendingBytesMax/2
		if got := len(l.pendingLines); got > want || got < want-2*len(x.line) {
			t.Errorf("many sites fill the buffer to %d bytes, want %d", got, want)
		}
		l.flush()
	}
}
