package gate

import (
	"bytes"
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/route"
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
func burstLog(t *testing.T) (*accessLog, *Exchange) {
	l, err := newAccessLog(AccessLog{}, nil, new(Stats), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	l.file.WriteCloser = nil
	l.pendingBytesMax = 1 << 20
	l.burstBytesMax = 2 << 20
	return l, &Exchange{listener: &Listener{Gate: new(Gate)}}
}

// stall makes the writer block in an output until the test ends.
func (l *accessLog) stall(t *testing.T, output *logOutput, x *Exchange) {
	output.WriteCloser = make(stalledOutput)
	t.Cleanup(output.close)
	l.write(x, 0)
	go l.flush()
	synctest.Wait()
}

// wantFirstDropAt adds lines until one is dropped.
func (l *accessLog) wantFirstDropAt(t *testing.T, x *Exchange, want int) {
	t.Helper()
	for l.stats.LogDropped.Load() == 0 {
		l.write(x, 0)
	}
	if got := len(l.pendingLines); got > want || got+len(x.logLine) <= want {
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
			flood.Request.Route = &route.Route{Host: "flood.test"}
			quiet := &Exchange{listener: flood.listener}
			quiet.Request.Route = &route.Route{Host: "quiet.test"}
			limit := l.burstBytesMax
			if stallsFirst {
				l.stall(t, &l.file, flood)
				limit = l.pendingBytesMax
			}
			l.wantFirstDropAt(t, flood, limit)
			const quietLines = 500
			for range quietLines {
				l.write(flood, 0)
				l.write(quiet, 0)
			}
			got := bytes.Count(l.pendingLines, []byte("quiet.test"))
			dropped := l.stats.LogDropped.Load()
			if got != quietLines || dropped != quietLines+1 {
				t.Errorf("got %d lines of the quiet site and %d drops, want %d and %d", got, dropped, quietLines, quietLines+1)
			}
		})
	}
}

func TestExtraRoomOfTheLogIsLimitedAndRenewed(t *testing.T) {
	l, x := burstLog(t)
	for range 2 {
		l.stats.LogDropped.Store(0)
		x.Request.Route = nil
		l.wantFirstDropAt(t, x, l.burstBytesMax)
		for site := range 5000 {
			x.Request.Route = &route.Route{Host: strconv.Itoa(site)}
			l.write(x, 0)
		}
		want := l.burstBytesMax + l.pendingBytesMax/2
		if got := len(l.pendingLines); got > want || got < want-2*len(x.logLine) {
			t.Errorf("many sites fill the buffer to %d bytes, want %d", got, want)
		}
		l.flush()
	}
}
