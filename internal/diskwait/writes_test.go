package diskwait

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestStalledWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var writes Writes
		want := func(when string, since time.Time) {
			t.Helper()
			if got := writes.StalledSince(); !got.Equal(since) {
				t.Errorf("%s: stalled since %v, want %v", when, got, since)
			}
		}
		largeBegan := time.Now()
		endLarge := writes.Begin(60 * slowBytesPerSecond)
		time.Sleep(time.Second)

		smallBegan := time.Now()
		reader, file := io.Pipe()
		go func() { _, _ = Writer{&writes, file}.Write([]byte("x")) }()
		time.Sleep(stalledWriteMin - time.Nanosecond)
		want("just before the limit", time.Time{})
		time.Sleep(time.Nanosecond)
		want("at the limit of the small write", smallBegan)
		time.Sleep(time.Minute)
		want("at the limit of the large write", largeBegan)

		endLarge()
		want("after the large write", smallBegan)
		reader.Close()
		synctest.Wait()
		want("after both", time.Time{})
	})
}
