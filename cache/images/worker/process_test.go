//go:build !race

package worker

// process_test.go runs workers through images.Pool. The test program is its own worker.

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"image"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/cache/images"
	"edgecdn/cache/images/imagestest"
	"edgecdn/internal/picture"
	"edgecdn/request/route"
)

// idleFlag makes the test program a worker at idle priority. The pool's workers keep the test's priority, because
// a conversion beside other tests would take minutes.
const idleFlag = "--idle-worker"

func TestMain(m *testing.M) {
	switch {
	case slices.Contains(os.Args, images.WorkerFlag):
		os.Exit(serve())
	case slices.Contains(os.Args, confinedFlag):
		reportConfinedCalls(os.Args[2])
		return
	case slices.Contains(os.Args, idleFlag):
		os.Exit(Main())
	}
	os.Exit(m.Run())
}

type testPool struct {
	*images.Pool
	t         *testing.T
	available atomic.Int64
}

func newPool(t *testing.T) *testPool { return newPoolWithMemory(t, 4<<30) }

func newPoolWithMemory(t *testing.T, memory int64) *testPool {
	p := &testPool{t: t}
	p.available.Store(4 << 30)
	p.Pool = images.NewPool(images.Config{Workers: 1, Memory: memory, Available: p.available.Load, Log: slog.Default()})
	t.Cleanup(func() {
		p.Close()
		if left := imagestest.Workers(os.Getpid()); len(left) > 0 {
			t.Error("workers have outlived Close:", left)
		}
	})
	return p
}

func (p *testPool) convert(ctx context.Context, w io.Writer, file []byte) error {
	source := io.NewSectionReader(bytes.NewReader(file), 0, int64(len(file)))
	_, err := p.Convert(ctx, w, source, &route.Recipe{WebP: true, Quality: 80})
	return err
}

// mustConvert converts a small image, and returns the only worker.
func (p *testPool) mustConvert() int {
	p.t.Helper()
	var out bytes.Buffer
	if err := p.convert(p.t.Context(), &out, picture.JPEG(picture.Landscape(200, 150, 1))); err != nil {
		p.t.Fatal(err)
	}
	workers := imagestest.Workers(os.Getpid())
	if size := decoded(p.t, out.Bytes()).Bounds().Size(); size != image.Pt(200, 150) || len(workers) != 1 {
		p.t.Fatalf("got %v pixels and the workers %v, want 200 by 150 and one worker", size, workers)
	}
	return workers[0]
}

// startWorker returns the only worker. Its job is damaged, and so takes no time.
func (p *testPool) startWorker() int {
	p.t.Helper()
	err := p.convert(p.t.Context(), io.Discard, []byte("no image"))
	workers := imagestest.Workers(os.Getpid())
	if err != images.Damaged || len(workers) != 1 {
		p.t.Fatalf("got %v and the workers %v, want a verdict and one worker", err, workers)
	}
	return workers[0]
}

func procFile(process int, name string) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", process, name))
	return string(text)
}

func TestWorkerTakesManyJobs(t *testing.T) {
	p := newPool(t)
	first := p.mustConvert()
	for _, f := range imagestest.UnfitFiles() {
		if err := p.convert(t.Context(), io.Discard, f.File); err != f.Why {
			t.Errorf("%s: got %v, want: %v", f.Name, err, f.Why)
		}
	}
	if last := p.mustConvert(); last != first || p.CPU() <= 0 {
		t.Errorf("workers %d and %d with %v of CPU, want one worker and its CPU time", first, last, p.CPU())
	}
}

func TestWorkerHasIdlePriority(t *testing.T) {
	worker := exec.Command("/proc/self/exe", idleFlag)
	worker.Env = []string{"GOMAXPROCS=1"}
	worker.SysProcAttr = &unix.SysProcAttr{Setsid: true} // where sessions share the CPU, it yields to no other test
	jobs, _ := worker.StdinPipe()
	replies, _ := worker.StdoutPipe()
	if err := worker.Start(); err != nil {
		t.Fatal(err)
	}
	defer worker.Wait()
	defer jobs.Close()
	_ = binary.Write(jobs, binary.NativeEndian, images.Request{Memory: images.MemoryMax})
	if err := binary.Read(replies, binary.NativeEndian, new(images.Reply)); err != nil {
		t.Fatal("want a reply:", err)
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", worker.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		if attributes, err := unix.SchedGetAttr(id, 0); err != nil || attributes.Policy != unix.SCHED_IDLE {
			t.Errorf("thread %d has %+v, %v, want SCHED_IDLE", id, attributes, err)
		}
	}
}

func TestWorkerIsConfined(t *testing.T) {
	t.Setenv("EDGE_TOKEN", "secret")
	worker := newPool(t).startWorker()
	for _, want := range []string{`cpu time +2[12] `, `open files +0 +0 `, `core file size +0 +0 `, `address space +\d+ +\d+ `} {
		if limits := procFile(worker, "limits"); !regexp.MustCompile(want).MatchString(limits) {
			t.Errorf("want %q in:\n%s", want, limits)
		}
	}
	if status := procFile(worker, "status"); !strings.Contains(status, "Seccomp:\t2") {
		t.Errorf("want a seccomp filter in:\n%s", status)
	}
	if score := procFile(worker, "oom_score_adj"); score != "1000\n" {
		t.Errorf("oom_score_adj is %q, want 1000", score)
	}
	if environment := procFile(worker, "environ"); environment == "" || strings.Contains(environment, "secret") {
		t.Errorf("the environment is %q, want only the worker's own", environment)
	}
}

// signalAtRead is an original whose first read signals the worker, so that the signal arrives during a job.
type signalAtRead struct {
	io.ReaderAt
	send func()
}

func (r signalAtRead) ReadAt(p []byte, off int64) (int, error) {
	if off == 0 {
		r.send()
	}
	return r.ReaderAt.ReadAt(p, off)
}

func TestInterruptedJob(t *testing.T) {
	p := newPool(t)
	file := []byte("the start of an image")
	interrupt := func(ctx context.Context, send func(worker int)) error {
		worker := p.startWorker()
		source := signalAtRead{bytes.NewReader(file), func() { send(worker) }}
		// The last byte is missing, so the job cannot end before the interruption does.
		stalled := io.NewSectionReader(stallAtEnd{source, worker, int64(len(file))}, 0, int64(len(file))+1)
		_, err := p.Convert(ctx, io.Discard, stalled, &route.Recipe{WebP: true, Quality: 80})
		return err
	}
	err := interrupt(t.Context(), func(worker int) { _ = unix.Kill(worker, unix.SIGKILL) })
	if _, isVerdict := errors.AsType[images.Verdict](err); err == nil || isVerdict {
		t.Errorf("a killed worker: got %v, want a temporary error", err)
	}
	err = interrupt(t.Context(), func(worker int) { _ = unix.Kill(worker, unix.SIGXCPU) })
	if err != images.TooSlow {
		t.Errorf("at the limit of CPU time: got %v, want: %v", err, images.TooSlow)
	}
	ctx, cancel := context.WithCancel(t.Context())
	err = interrupt(ctx, func(int) { cancel() })
	if !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled job: got %v, want its context's error", err)
	}
	if err := interrupt(t.Context(), func(int) { p.Close() }); err == nil {
		t.Error("a job during Close succeeded")
	}
	if err := p.convert(t.Context(), io.Discard, file); !errors.Is(err, context.Canceled) {
		t.Errorf("a job after Close: got %v, want it cancelled", err)
	}
}

// stallAtEnd adds a byte to an original, which it supplies only when the worker is gone.
type stallAtEnd struct {
	io.ReaderAt
	worker int
	size   int64
}

func (r stallAtEnd) ReadAt(p []byte, off int64) (int, error) {
	if off < r.size {
		return r.ReaderAt.ReadAt(p[:min(int64(len(p)), r.size-off)], off)
	}
	awaitExit(r.worker)
	return 1, nil
}

func awaitExit(worker int) {
	for unix.Kill(worker, 0) == nil {
		<-time.After(10 * time.Millisecond)
	}
}

func noise(width, height int) []byte {
	m := image.NewRGBA(image.Rect(0, 0, width, height))
	_, _ = rand.NewChaCha8([32]byte{}).Read(m.Pix)
	return picture.JPEG(m)
}

// wantStopped checks that the pool ends the worker that converts file.
func (p *testPool) wantStopped(file []byte, want error) {
	p.t.Helper()
	err := p.convert(p.t.Context(), io.Discard, file)
	if left := imagestest.Workers(os.Getpid()); err != want || len(left) > 0 {
		p.t.Errorf("got %v and the workers %v, want the worker's end because %v", err, left, want)
	}
}

func TestNoiseIsStoppedAtItsBudget(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	file := noise(1700, 1700)
	h, _ := readHeader(file)
	estimate := conversion{h, jobFor(file, true, 0)}.memoryFor(h.size)
	p := newPool(t)
	p.available.Store(2 * estimate)
	p.wantStopped(file, images.ErrLowMemory)
	newPoolWithMemory(t, 6*estimate).wantStopped(file, images.TooLarge) // no later budget is larger
}

func TestNoWorkerStartsWithoutMemory(t *testing.T) {
	p := newPool(t)
	p.available.Store(2 * images.MemoryBase)
	err := p.convert(t.Context(), io.Discard, []byte("an image"))
	if left := imagestest.Workers(os.Getpid()); err != images.ErrLowMemory || len(left) > 0 {
		t.Errorf("got %v and the workers %v, want low memory and none", err, left)
	}
}
