package gate

import (
	"log/slog"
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
