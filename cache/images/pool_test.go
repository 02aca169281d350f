package images

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"edgecdn/request/route"
)

// TestMain makes the test program a worker that returns each original as its copy.
func TestMain(m *testing.M) {
	if !slices.Contains(os.Args, WorkerFlag) {
		os.Exit(m.Run())
	}
	for job := new(Request); binary.Read(os.Stdin, binary.NativeEndian, job) == nil; {
		file := make([]byte, job.Size)
		_, _ = io.ReadFull(os.Stdin, file)
		_ = binary.Write(os.Stdout, binary.NativeEndian, Reply{Size: job.Size})
		_, _ = os.Stdout.Write(file)
	}
}

func TestBudget(t *testing.T) {
	for _, c := range []struct{ memory, available, workers, want int64 }{
		{16384, 8192, 1, 1024},
		{600, 500, 1, 100},
		{16384, 300, 1, 150},
		{16384, 1600, 8, 100},
		{16384, 0, 1, 0},
	} {
		available := func() int64 { return c.available << 20 }
		p := NewPool(Config{Workers: int(c.workers), Memory: c.memory << 20, Available: available})
		if got := p.budget() >> 20; got != c.want {
			t.Errorf("%+v: got %d MiB", c, got)
		}
	}
}

func TestEndedWorkerGetsNoJob(t *testing.T) {
	p := NewPool(Config{Workers: 1, Memory: 4 << 30, Available: func() int64 { return 4 << 30 }})
	defer p.Close()
	convert := func() *process {
		t.Helper()
		var out bytes.Buffer
		n, err := p.Convert(t.Context(), &out, io.NewSectionReader(strings.NewReader("image"), 0, 5), new(route.Recipe))
		if n != 5 || out.String() != "image" || err != nil || len(p.idle) != 1 {
			t.Fatalf("got %d bytes, %q, %v and %d idle workers, want the copy and one", n, &out, err, len(p.idle))
		}
		return p.idle[0]
	}
	killed := convert()
	killed.kill()
	<-killed.exited
	p.idleMax = 0
	<-convert().exited // it ends by itself
	convert()
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestUnreadCopyReachesNoLaterJob(t *testing.T) {
	p := NewPool(Config{Workers: 1, Memory: 4 << 30, Available: func() int64 { return 4 << 30 }})
	defer p.Close()
	convert := func(w io.Writer, file string) error {
		source := io.NewSectionReader(strings.NewReader(file), 0, int64(len(file)))
		_, err := p.Convert(t.Context(), w, source, new(route.Recipe))
		return err
	}
	if err := convert(fullDisk{}, strings.Repeat("x", 40<<10)); !errors.Is(err, syscall.ENOSPC) { // more than one read
		t.Errorf("got %v, want the writer's error", err)
	}
	var out bytes.Buffer
	if err := convert(&out, "image"); err != nil || out.String() != "image" {
		t.Errorf("got %.20q, %v, want the second job's copy", &out, err)
	}
}
