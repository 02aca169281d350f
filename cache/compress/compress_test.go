package compress

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"time"

	"edgecdn/request/route"
)

func TestRecentJobs(t *testing.T) {
	var m recentJobs
	second := func(n int64) int64 { return (1_700_000_000 + n) * int64(time.Second) }
	a, b := uint64(0xabcdef<<40|5), uint64(0x123456<<40|5) // same slot
	for i, step := range []struct {
		hash uint64
		at   int64
		want bool
	}{
		{a, 0, true}, {a, 0, false}, {a, RetrySeconds - 1, false}, {a, RetrySeconds, true}, {a, RetrySeconds + 1, false},
		{b, RetrySeconds + 1, true}, {a, RetrySeconds + 1, true}, {a + 1, RetrySeconds + 1, true},
		{a, 1 << 30, true}, {a, 1 << 30, false},
	} {
		if got := m.add(step.hash, second(step.at)) == firstDemand; got != step.want {
			t.Error("step", i, got)
		}
	}
}

func TestSizeLimitWriter(t *testing.T) {
	var out bytes.Buffer
	w := &sizeLimitWriter{dst: &out, max: 5}
	_, first := w.Write([]byte("12345"))
	_, second := w.Write([]byte("6"))
	if first != nil || !errors.Is(second, ErrNoGain) || out.String() != "12345" {
		t.Error(first, second, out.String())
	}
}

func FuzzDecoder(f *testing.F) {
	for coding := range route.Codings {
		for _, plain := range [][]byte{[]byte("hello, hello, hello"), make([]byte, 10_000)} {
			var body bytes.Buffer
			encoder := NewEncoder(&body, coding, Streaming)
			if _, err := encoder.Write(plain); err != nil || encoder.Close() != nil {
				f.Fatal("cannot compress", err)
			}
			f.Add(uint8(coding), body.Bytes())
		}
	}
	f.Fuzz(func(t *testing.T, coding uint8, body []byte) {
		d, err := NewDecoder(bytes.NewReader(body), int(coding)%len(route.Codings))
		if err != nil {
			return
		}
		defer d.Close()
		if n, _ := io.Copy(io.Discard, d); n > decodeSlackBytes+decodeRatioMax*int64(len(body)) {
			t.Error(len(body), "bytes became", n)
		}
	})
}

func TestClosedQueueRunsNothing(t *testing.T) {
	started, ran := make(chan struct{}), 0
	q := NewQueue(func(Job) { close(started); ran++ })
	q.Add(Job{}, 1<<62, 0)
	<-started
	q.Close()
	if q.Add(Job{}, 1<<63, 0); ran != 1 || q.workerCount != 0 || len(q.waiting) > 0 {
		t.Errorf("%d jobs ran, %d workers, waiting %v", ran, q.workerCount, q.waiting)
	}
}
