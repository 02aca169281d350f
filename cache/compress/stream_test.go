package compress

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/testlevel"
	"edgecdn/request/route"
)

func TestLimitsScaleWithMachine(t *testing.T) {
	for _, tt := range []struct {
		cores                         int
		memory                        int64
		workers, streamCores, streams int
	}{
		{1, 256 << 20, 1, 1, 8}, {2, 4 << 30, 1, 1, 128}, {16, 1 << 30, 2, 8, 32}, {64, 64 << 30, 16, 32, 2048},
	} {
		l, streams := NewLimiter(tt.cores, tt.memory), 0
		for l.Open("o", 0, "", -1) != nil {
			streams++
		}
		if workers := Workers(tt.cores, tt.memory); workers != tt.workers || cap(l.coreSlots) != tt.streamCores || streams != tt.streams {
			t.Errorf("%+v: got %d workers, %d cores, %d streams", tt, workers, cap(l.coreSlots), streams)
		}
	}
}

func TestStreamsOfOneBodyAreLimited(t *testing.T) {
	l := NewLimiter(2, 64<<30)
	for length, want := range map[int64]int{100 << 10: 163, 1 << 20: 16, BodyMax: sameBodyStreamsMin, -1: 64} {
		var open []*Stream
		for s := l.Open("o", 0, "a", length); s != nil; s = l.Open("o", 0, "a", length) {
			open = append(open, s)
		}
		other := l.Open("o", 0, "b", length)
		if len(open) != want || other == nil {
			t.Fatalf("length %d: %d streams, other body %v", length, len(open), other)
		}
		for _, s := range append(open, other, other) {
			s.Release()
		}
	}
	if l.encoderBudget.HeldBy("o") != 0 || len(l.streamsByBody) != 0 {
		t.Error("left open:", l.encoderBudget.HeldBy("o"), l.streamsByBody)
	}
}

func TestBusyCoresRefuseStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLimiter(2, 64<<30)
		l.coreSlots <- struct{}{}
		queue := func(n int) {
			for i := range n {
				s := l.Open("o", 1, "", -1)
				if s == nil {
					t.Error("refused behind", i, "others")
					return
				}
				go s.Finish([]byte("text"))
				synctest.Wait()
			}
		}
		// Any number of streams may queue at first. After burstTime, the limit is queuedStreamsPerCore.
		for _, burst := range []int{1, 100, 100} {
			queue(burst)
			time.Sleep(burstTime)
			if queue(max(0, queuedStreamsPerCore-burst)); l.Open("o", 1, "", -1) != nil {
				t.Error("admitted behind", l.activeStreams.Load(), "others")
			}
			if l.Refuses("neighbour", -1) {
				t.Error("another origin is refused")
			}
			<-l.coreSlots
			if synctest.Wait(); l.Refuses("o", -1) || l.encoderBudget.HeldBy("o") != 0 {
				t.Error("still full;", l.encoderBudget.HeldBy("o"), "bytes are used")
			}
			l.coreSlots <- struct{}{}
		}
	})
}

func TestBodiesAreBufferedAtEncoderLimit(t *testing.T) {
	l, text := NewLimiter(1, 32<<20), bytes.Repeat([]byte("text "), 100_000)
	length := int64(len(text))
	defer l.Open("o", 0, "", -1).Release()
	if l.Open("o", 0, "", -1) != nil || !l.Refuses("o", -1) {
		t.Fatal("want room for exactly one encoder")
	}
	for coding, name := range route.Codings {
		s := l.Open("o", coding, "", length)
		if len(s.Add(text[:1000]))+len(s.Flush(text[1000:400_000])) > 0 || s.encoder.codec != nil {
			t.Error(name, "took an encoder early")
		}
		d, err := NewDecoder(bytes.NewReader(s.Finish(text[400_000:])), coding)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(d); err != nil || !bytes.Equal(got, text) {
			t.Error(name, len(got), err)
		}
		d.Close()
		if s.encoder.codec != nil || l.Open("o", coding, "", length) != nil {
			t.Error(name, "must free the encoder, and count the result")
		}
		s.Release()
	}
	if l.bufferBudget.limit = 1 << 30; l.bufferBudget.HeldBy("o") != 0 || l.Refuses("o", bufferedBodyMax) || !l.Refuses("o", bufferedBodyMax+1) {
		t.Error("wrong limit;", l.bufferBudget.HeldBy("o"), "bytes are used")
	}
}

// An open stream needs about the memory that the Limiter assumes, whatever it compresses.
func TestStreamMemory(t *testing.T) {
	testlevel.SkipRace(t)
	var body bytes.Buffer
	for i := 0; body.Len() < 1<<20; i++ {
		fmt.Fprintln(&body, "line", i*i)
	}
	_, _ = io.CopyN(&body, rand.NewChaCha8([32]byte{}), 1<<20)
	heap := func() int64 {
		runtime.GC()
		runtime.GC() // empties the pools
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for coding, name := range route.Codings {
		before := heap()
		s := NewLimiter(1, 1<<30).Open("o", coding, "", -1)
		for rest := body.Bytes(); len(rest) >= 64<<10; rest = rest[64<<10:] {
			s.Add(rest[:64<<10])
		}
		used := heap() - before
		if t.Log(name, used); used > encoderMemoryBytes+encoderMemoryBytes/10 {
			t.Errorf("%s: %d bytes", name, used)
		}
		s.Release()
	}
	runtime.KeepAlive(&body)
}
