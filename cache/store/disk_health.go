package store

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// health tracks whether a directory can be used. A failed write is retried with the same bytes at the
// same offset, with exponential backoff unless the device is full. Errors cause these states:
//
//	full    after ENOSPC or EDQUOT: no new objects are accepted; reads continue
//	broken  after writeErrorsBeforeBroken consecutive write errors, or immediately after EROFS:
//	        the same, and other directories take its share of new objects
//	paused  after readErrorsBeforePause consecutive read errors: reads stop too, for a while
//
// One successful write ends the first two states, and one successful read the third.
type health struct {
	log        *slog.Logger
	retryEvery time.Duration

	mu               sync.Mutex
	state            healthState
	writeErrors      int          // consecutive
	readErrors       atomic.Int64 // consecutive; changed under mu
	readsPausedUntil time.Time
	readPause        time.Duration
	lastWriteErr     error
}

type healthState uint8

const (
	healthServing healthState = iota
	healthFull
	healthBroken
)

func (c healthState) String() string { return [...]string{"serving", "full", "broken"}[c] }

const (
	writeErrorsBeforeBroken  = 3
	writeErrorsBeforeAbandon = 5 // consecutive failed writes after which a segment is abandoned
	readErrorsBeforePause    = 8
	readPauseMin             = time.Second
	readPauseMax             = 30 * time.Second
	// backoffDoublingsMax limits the backoff between retries to 128 times the first delay, about 30
	// seconds.
	backoffDoublingsMax = 7
)

// writable returns nil, ErrFull or ErrBroken.
func (h *health) writable() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.state == healthFull:
		return ErrFull
	case h.state == healthBroken, h.readsPausedLocked():
		return ErrBroken
	}
	return nil
}

func (h *health) get() (healthState, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.state, h.lastWriteErr
}

// writeSucceeded returns the directory to the serving state.
func (h *health) writeSucceeded() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.state != healthServing {
		h.log.Info("disk: directory is writable again", "after", h.lastWriteErr)
	}
	h.state, h.writeErrors, h.lastWriteErr = healthServing, 0, nil
}

// writeFailed records a failed write. It returns the delay before the next attempt, and whether to
// abandon the segment.
func (h *health) writeFailed(err error) (wait time.Duration, abandon bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	was := h.state
	h.lastWriteErr = err
	h.writeErrors++
	switch {
	case isNoSpace(err):
		h.state = healthFull
	case h.writeErrors >= writeErrorsBeforeBroken, errors.Is(err, syscall.EROFS):
		h.state = healthBroken
	}
	if h.state != was {
		h.log.Warn("disk: directory is "+h.state.String()+": no new objects are stored in it until it recovers", "err", err)
	}
	wait = h.retryEvery
	if h.state != healthFull {
		wait = h.retryEvery << min(h.writeErrors-1, backoffDoublingsMax)
	}
	return wait, h.state == healthBroken && h.writeErrors >= writeErrorsBeforeAbandon
}

// openFailed marks the directory as broken because it could not be opened. It reports whether the error
// differs from the previous one.
func (h *health) openFailed(err error) (changed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	changed = h.lastWriteErr == nil || h.lastWriteErr.Error() != err.Error()
	h.state, h.lastWriteErr = healthBroken, err
	return changed
}

func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// readable reports whether the directory may be read. While reads are paused, it allows one read per
// period to test for recovery, and each period is twice as long as the last.
func (h *health) readable() bool {
	if h.readErrors.Load() < readErrorsBeforePause {
		return true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.readsPausedLocked() {
		return false
	}
	h.pauseReadsLocked(min(2*h.readPause, readPauseMax))
	return true
}

func (h *health) pauseReadsLocked(pause time.Duration) {
	h.readPause = pause
	h.readsPausedUntil = time.Now().Add(pause)
}

// readsFailing reports whether reads are paused, or are allowed only to test for recovery.
func (h *health) readsFailing() bool { return h.readErrors.Load() >= readErrorsBeforePause }

func (h *health) readsPausedLocked() bool {
	return h.readErrors.Load() >= readErrorsBeforePause && time.Now().Before(h.readsPausedUntil)
}

func (h *health) readSucceeded() {
	if h.readErrors.Load() == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.readErrors.Load() >= readErrorsBeforePause {
		h.log.Info("disk: directory is readable again")
	}
	h.readErrors.Store(0)
}

// readFailed may begin a pause, but prolongs none: many reads in progress can fail from one brief fault.
func (h *health) readFailed(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.readErrors.Add(1)
	if h.readErrors.Load() == readErrorsBeforePause {
		h.log.Warn("disk: reads keep failing; the directory is not used until it recovers", "err", err)
		h.pauseReadsLocked(readPauseMin)
	}
}

// isDeviceError distinguishes a failing device from an operator's mistake. It includes file system
// corruption and permission errors, because both may be repaired while the node runs.
func isDeviceError(err error) bool {
	for _, e := range [...]error{
		syscall.EIO, syscall.EROFS, syscall.ENXIO, syscall.ENODEV, syscall.ESTALE, syscall.ENOTCONN, syscall.ETIMEDOUT,
		syscall.EUCLEAN, syscall.EBADMSG, syscall.EREMOTEIO, syscall.ENODATA, syscall.ENOMEDIUM,
		syscall.EACCES, syscall.EPERM, errDirectoryUnusable,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return isNoSpace(err)
}
