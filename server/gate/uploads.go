package gate

// uploads.go limits the memory that one client's request bodies can take. An upload counts when it is admitted,
// because a busy node measures its memory late, and cannot take a window back.

import (
	"sync"

	"edgecdn/internal/share"
)

const (
	// smallUploadBytes is the largest body that does not count: it fits in assumedRequestBytes.
	smallUploadBytes = 64 << 10
	// A client may hold uploadWindowsMin windows however small the headroom is. The reserve then decides.
	uploadWindowsMin = 16
)

// uploadSet records the bytes that each client's uploads may buffer.
type uploadSet struct {
	windowBytes int // the most that one upload buffers

	mu     sync.Mutex
	ledger share.Ledger[group] // of clients only
}

// admitUpload counts the request's body until releaseUpload, and reports whether it fits in its client's share.
// Most bodies of unknown length are small, so they count with a window only from growUpload on.
func (x *Exchange) admitUpload() bool {
	isSmall := x.ContentLength >= 0 && x.ContentLength <= smallUploadBytes
	if !x.Request.HasBody || isSmall || x.Request.IsGRPC() {
		return true
	}
	set := &x.listener.uploads
	bytes := smallUploadBytes
	if x.ContentLength > 0 {
		bytes = int(min(x.ContentLength, int64(set.windowBytes)))
	}
	limit := max(x.listener.memoryLimits.uploadBytes.Load(), uploadWindowsMin*int64(set.windowBytes))
	set.mu.Lock()
	defer set.mu.Unlock()
	if int64(set.ledger.HeldBy(x.holder.Client)+bytes) > limit {
		x.listener.stats.UploadShares.CountRefusal(share.OverShare, "")
		return false
	}
	set.ledger.Take(holder{Client: x.holder.Client}, bytes)
	x.uploadBytes = bytes
	return true
}

// growUpload records that n more bytes of the body were read. A body that outgrows what it counts for
// gets a whole window.
func (x *Exchange) growUpload(n int) {
	x.uploadBytesRead += int64(n)
	if x.uploadBytes == smallUploadBytes && x.uploadBytesRead > smallUploadBytes {
		x.setUploadBytes(x.listener.uploads.windowBytes)
	}
}

func (x *Exchange) releaseUpload() {
	x.uploadBytesRead = 0
	if x.uploadBytes != 0 {
		x.setUploadBytes(0)
	}
}

func (x *Exchange) setUploadBytes(bytes int) {
	set := &x.listener.uploads
	set.mu.Lock()
	defer set.mu.Unlock()
	set.ledger.Take(holder{Client: x.holder.Client}, bytes-x.uploadBytes)
	x.uploadBytes = bytes
}
