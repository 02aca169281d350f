// Package images converts images in worker processes, and limits their memory and time. The node never
// parses an image: package worker does, and only the program edge links it.
package images

import (
	"errors"
	"fmt"
	"time"
)

// WorkerFlag is the only argument of a worker. It is a flag, so that a program without a worker refuses it.
const WorkerFlag = "--image-worker"

// The limits of a job.
const (
	// MemoryMax is the largest budget. An image that needs more is TooLarge.
	MemoryMax = 1 << 30
	// MemoryBase is what a worker needs before it has read an image.
	MemoryBase = 16 << 20
	// CPUMax is the CPU time. An image that needs more is TooSlow.
	CPUMax = 20 * time.Second
	// timeMax is long, because a worker gets hardly any CPU on a busy machine.
	timeMax = 10 * time.Minute
)

// ErrLowMemory means that a job did not fit its budget, but may fit a later one.
var ErrLowMemory = errors.New("memory is low")

// A Verdict is the reason why an image never gets a certain copy. Any other error is temporary.
type Verdict uint8

// The verdicts. Their numbers are stored, so add new ones at the end.
const (
	NoGain Verdict = iota + 1
	Damaged
	TooLarge
	TooSlow
	Animated
	UnusualColours
	UnusualMetadata
	GainMap
	FineColours
	OwnDensity
)

var verdictTexts = map[Verdict]string{
	NoGain:          "a copy would save less than 10 %",
	Damaged:         "it is damaged, or no ordinary JPEG, PNG or WebP file",
	TooLarge:        "it has too many pixels",
	TooSlow:         "converting it takes too long",
	Animated:        "it is animated",
	UnusualColours:  "its colours are unusual, such as CMYK, HDR or a gamma of its own",
	UnusualMetadata: "browsers may differ on its metadata",
	GainMap:         "a copy would lose its gain map for HDR screens",
	FineColours:     "its coloured text or lines would fade in a copy",
	OwnDensity:      "its EXIF density gives it a size on the page that a copy would not have",
}

// Error implements error.
func (v Verdict) Error() string {
	if text, known := verdictTexts[v]; known {
		return text
	}
	return fmt.Sprintf("reason %d of a later release", v)
}

// HoldsOnEveryNode reports whether v is known to follow from the image alone. A node with more memory or a faster CPU
// may convert an image that is TooLarge or TooSlow here.
func (v Verdict) HoldsOnEveryNode() bool {
	_, known := verdictTexts[v]
	return known && v != TooLarge && v != TooSlow
}

// Request is what a worker reads, in the machine's byte order. The original follows it.
type Request struct {
	WebP          bool
	Width, Height int64 // the bounds of the copy; 0 is none
	Quality       int64
	Size          int64 // of the original
	Memory        int64 // the job's budget
}

// Reply is what a worker writes. The copy follows it, if there is one.
type Reply struct {
	Verdict    Verdict
	LowMemory  bool
	Unfiltered bool          // the system has refused the worker's seccomp filter
	Size       int64         // of the copy
	CPU        time.Duration // since the worker started
}

// ExitTooSlow is the exit status of a worker whose job has used up CPUMax.
const ExitTooSlow = 10
