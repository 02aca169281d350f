package machine

import (
	"net"
	"os"
	"sync/atomic"
	"syscall"
)

// FilesReserveDivisor sets the reserve of file descriptors that clients cannot use:
// 1/FilesReserveDivisor of the open file limit. Origins may use half of the reserve. The rest is left
// for the data directory, the cluster and the admin API.
const FilesReserveDivisor = 16

// Files is the state of the file descriptors when a new one was opened.
type Files struct {
	// At least Open descriptors were in use, and at most Free were left outside the reserve.
	Open, Free int
}

// UnlimitedFiles is the state for something that takes no file descriptor.
var UnlimitedFiles = Files{Free: 1 << 27}

// FilesAt returns the state for a new file descriptor.
func FilesAt(fd uintptr) Files {
	return Files{Open: int(fd), Free: filesBefore(FilesReserveDivisor, fd)}
}

// FileIsReserved reports whether a new file descriptor is in the reserve.
func FileIsReserved(fd uintptr) bool { return FilesAt(fd).Free <= 0 }

// AdmitOriginFile fails with EMFILE, and increments refused, if a file that was just opened to serve a
// response is in the part of the reserve that origins may not use.
func AdmitOriginFile(file *os.File, refused *atomic.Uint64) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	return AdmitOriginSocket(raw, refused)
}

// AdmitOriginSocket is AdmitOriginFile for a socket that is about to connect.
func AdmitOriginSocket(raw syscall.RawConn, refused *atomic.Uint64) (err error) {
	_ = raw.Control(func(fd uintptr) { // a closed file fails later
		if filesBefore(2*FilesReserveDivisor, fd) <= 0 {
			refused.Add(1)
			err = syscall.EMFILE
		}
	})
	return err
}

// filesBefore returns the distance from a new file descriptor to the last 1/share of the open file limit. The
// kernel assigns the lowest free number, so all lower descriptors are in use.
func filesBefore(share uint64, fd uintptr) int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return UnlimitedFiles.Free
	}
	return int(min(limit.Cur-limit.Cur/share, uint64(UnlimitedFiles.Free))) - int(fd)
}

// FilesAtSocket is FilesAt for a new connection.
func FilesAtSocket(c net.Conn) Files {
	files := UnlimitedFiles
	if socket, ok := c.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { files = FilesAt(fd) }) // a closed socket fails later
		}
	}
	return files
}
