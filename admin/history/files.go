package history

// Each UTC day has two files. Only one holds text from clients, so removing that needs no free space.

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/klauspost/compress/zstd"
)

// The kinds of file, as they follow the date in a name.
const (
	totalsFile = "totals.zst"
	listsFile  = "lists.zst"
)

type directory struct {
	path     string
	bytesMax int64
	trimmed  *atomic.Uint64

	clockReadings []int64       // of the latest calls of expire
	reduced       map[file]bool // files that cannot be reduced further
}

type file struct {
	day   span
	kind  string
	bytes int64
}

func (d *directory) pathOf(f file) string {
	return filepath.Join(d.path, utc(f.day.Start).Format(time.DateOnly)+"."+f.kind)
}

// lock excludes the node's other processes, which exist during a restart, until the result is closed.
func (d *directory) lock() (*os.File, error) {
	dir, err := os.OpenFile(d.path, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
		err = syscall.Flock(int(dir.Fd()), syscall.LOCK_EX)
	}
	if err != nil {
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: d.path, Err: err}, dir.Close())
	}
	return dir, nil
}

// withFiles locks the directory, if it exists, and calls use with its files, oldest first.
func (d *directory) withFiles(use func([]file) error) error {
	dir, err := d.lock()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer dir.Close()
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return err
	}
	var files []file
	for _, entry := range entries {
		date, kind, _ := strings.Cut(entry.Name(), ".")
		day, dateErr := time.Parse(time.DateOnly, date)
		if info, err := entry.Info(); err == nil && dateErr == nil && info.Mode().IsRegular() && (kind == totalsFile || kind == listsFile) {
			files = append(files, file{span{Start: day.Unix()}.day(), kind, info.Size()})
		}
	}
	return use(files)
}

// append adds r to the files of its day. If its totals were written, it must not be repeated, even
// after an error.
func (d *directory) append(r *record) (written bool, err error) {
	if err := os.Mkdir(d.path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return false, err
	}
	dir, err := d.lock()
	if err != nil {
		return false, err
	}
	defer dir.Close()
	withoutRows := *r
	withoutRows.rows = nil
	if written, err = d.appendTo(totalsFile, &withoutRows); err == nil && len(r.rows) > 0 {
		_, err = d.appendTo(listsFile, &record{span: r.span, rows: r.rows})
	}
	_ = dir.Sync() // not every file system supports it
	return written, err
}

func (d *directory) appendTo(kind string, r *record) (written bool, err error) {
	f, err := os.OpenFile(d.pathOf(file{day: r.day(), kind: kind}), os.O_WRONLY|os.O_CREATE|os.O_APPEND|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return false, err
	}
	defer f.Close()
	before, err := f.Stat()
	if err != nil {
		return false, err
	}
	if _, err := f.Write(frame(r.text())); err != nil {
		return false, cmp.Or(f.Truncate(before.Size()), err)
	}
	return true, f.Sync()
}

// read calls each with the records of f, which are valid only during the call, like the strings of their
// hosts and rows. It skips and counts those that it cannot read.
// If one has a newer format, it returns errNewerFormat after reading the others.
func (d *directory) read(ctx context.Context, f file, each func(*record)) (unreadable uint64, err error) {
	in, err := os.Open(d.pathOf(f))
	if err != nil {
		return 0, err
	}
	defer in.Close()
	decoder, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(recordBytesMax)) // the options are valid
	defer decoder.Close()
	frames := bufio.NewScanner(in)
	frames.Buffer(make([]byte, 64<<10), recordBytesMax)
	frames.Split(splitFrames)
	var r record
	var text []byte
	var newer error
	for ctx.Err() == nil && frames.Scan() {
		if len(frames.Bytes()) == 0 {
			continue
		}
		if text, err = decoder.DecodeAll(frames.Bytes(), text[:0]); err == nil {
			err = r.parse(unsafe.String(unsafe.SliceData(text), len(text)))
		}
		if err == nil && r.day() == f.day {
			each(&r)
		} else if unreadable++; errors.Is(err, errNewerFormat) {
			newer = err
		}
	}
	return unreadable, cmp.Or(context.Cause(ctx), frames.Err(), newer)
}

func splitFrames(data []byte, atEOF bool) (advance int, token []byte, err error) {
	if i := bytes.Index(data, []byte(separator)); i >= 0 {
		return i + len(separator), data[:i], nil
	}
	if (atEOF && len(data) > 0) || len(data) >= recordBytesMax {
		return len(data), data, nil
	}
	return 0, nil, nil
}
