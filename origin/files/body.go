package files

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"edgecdn/internal/diskwait"
)

// fileBody reads a file or a range of it. It returns bytes only if the file was still unchanged after they were read,
// so that neither a client nor a slice gets a mix of two versions. That rules out sendfile, which leaves the file's
// pages in the socket, where a write to the file still changes them.
type fileBody struct {
	*io.SectionReader
	file   *os.File
	info   fs.FileInfo
	cfg    *Config
	slots  *diskwait.Slots
	closed bool
}

// Read implements io.Reader.
func (b *fileBody) Read(p []byte) (int, error) {
	n, err := b.SectionReader.Read(p)
	if err != nil && err != io.EOF {
		return 0, b.cfg.ReadError(err, false)
	}
	offset, _ := b.Seek(0, io.SeekCurrent) // cannot fail
	endedEarly := err == io.EOF && offset < b.Size()
	info, err := diskwait.Do(b.slots, diskwait.Timeout, b.file.Stat)
	switch {
	case err != nil:
		return 0, b.cfg.ReadError(err, false)
	case endedEarly || info.Size() != b.info.Size() || !info.ModTime().Equal(b.info.ModTime()):
		return 0, b.cfg.ReadError(errors.New("the file changed while it was read"), true)
	case offset == b.Size():
		return n, io.EOF
	}
	return n, nil
}

// Close implements io.Closer.
func (b *fileBody) Close() error {
	if b.closed {
		return nil
	}
	b.closed = true
	b.cfg.Active.Add(-1)
	b.slots.Close(b.file)
	return nil
}
