package files

import (
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"syscall"

	"edgecdn/internal/diskwait"
)

// sendfileBytesMax limits how long a fast client keeps one of the disk's slots.
const sendfileBytesMax = 4 << 20

// fileBody reads a file or a range of it. It returns bytes only if the file was still unchanged after they were read,
// so that neither a client nor a slice gets a mix of two versions.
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

// SendTo sends the body with sendfile, except its last byte, whose Read checks that the file has not changed. That Read
// also reports an error of the file.
func (b *fileBody) SendTo(conn *net.TCPConn) (sent int64, err error) {
	out, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	_, offset, size := b.Outer()
	err = out.Write(func(socket uintptr) (done bool) {
		for sent < size-1 {
			n, err := diskwait.Do(b.slots, diskwait.Timeout, func() (int, error) {
				return syscall.Sendfile(int(socket), int(b.file.Fd()), &offset, int(min(size-1-sent, sendfileBytesMax)))
			})
			if n <= 0 {
				return err != syscall.EAGAIN
			}
			sent += int64(n)
		}
		return true
	})
	_, _ = b.Seek(sent, io.SeekStart) // cannot fail
	return sent, err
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
