package compress

import (
	"bytes"
	"io"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/route"
)

func TestCompressionLetsOthersRunOnOneCore(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	body := bytes.Repeat([]byte("let x = 1;\n"), 25_000)
	for coding, name := range route.Codings {
		synctest.Test(t, func(t *testing.T) {
			var done atomic.Bool
			go func() {
				defer done.Store(true)
				_, err := EncodeBody(t.Context(), io.Discard, io.NewSectionReader(bytes.NewReader(body), 0, int64(len(body))), coding)
				if err != nil {
					t.Error(err)
				}
			}()
			turns := 0
			for ; !done.Load(); turns++ {
				runtime.Gosched()
			}
			if want := len(body) / turnBytes / 2; turns < want {
				t.Errorf("%s leaves other work %d turns, want at least %d", name, turns, want)
			}
		})
	}
}

func TestCompressionTakesLongerTurnsOnABusyCore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		var ends []int
		waits := []time.Duration{0, 3 * time.Millisecond, 0, time.Second, 0}
		w := yieldingWriter{dst: &out, yield: func() {
			time.Sleep(waits[len(ends)])
			ends = append(ends, out.Len()/turnBytes)
		}}
		body := bytes.Repeat([]byte("abc"), 10*turnBytes)
		if n, err := w.Write(body); n != len(body) || err != nil || !bytes.Equal(out.Bytes(), body) {
			t.Errorf("wrote %d bytes (%v), want all %d unchanged", n, err, len(body))
		}
		if want := []int{1, 2, 6, 7, 30}; !slices.Equal(ends, want) {
			t.Errorf("the turns end after %v times turnBytes, want %v", ends, want)
		}
	})
}
