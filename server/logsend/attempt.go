package logsend

// attempt.go offers one segment to a collector, and finds out what a 400 or 413 is about.
//
//	a wrong setting  it refuses a single line too, and takes nothing else  all lines stay
//	the size         it takes both halves                                  later requests have that size
//	a bad line       it refuses that line alone, and takes others          the line is a suspect
//
// A setting can go wrong or be corrected between any two requests. So a suspect is dropped only after further
// refusals, before each of which the collector has taken other lines.

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// A suspect is dropped after so many further refusals, and no sooner than this after the first one.
	strikesMax, suspicionMin = 2, time.Minute
	// suspectsMax limits the suspects of a segment, and so the requests of an attempt. The other lines wait.
	suspectsMax = 100
	// sampleStep moves the sample to another line after each failure. It is a prime.
	sampleStep = 7919
)

var errPostponed = errors.New("lines have waited behind refused ones")

// span is a range of whole lines in the text of a segment.
type span struct {
	From int `json:"from"`
	To   int `json:"to"`

	suspectSince time.Time // zero unless the span is a suspect
	strikes      int
}

func (s span) size() int       { return s.To - s.From }
func (s span) isSuspect() bool { return !s.suspectSince.IsZero() }

// attempt is one pass over the lines that a destination lacks.
type attempt struct {
	work
	to      *destination
	origins Origins
	name    string
	content content
	earlier delivery
	lines   []byte // nil until the segment must be divided

	suspects int
	halted   bool // nothing more is sent
	result
}

// result is what an attempt has achieved.
type result struct {
	err        error  // why lines are left, or nil if none are
	rest       []span // those lines; nil if they are the same as before
	hasTaken   bool
	dropped    uint64 // lines
	dropAnswer error
}

func (a *attempt) run() {
	if a.earlier.rest == nil && a.to.collector.partBytesMax() == segmentBytesMax {
		a.err = a.post(a.name, a.content.gzip) // the usual case needs no decompression
		if !mayConcernLines(a.err) {
			return
		}
		a.loadLines()
		a.handleRefusal(span{To: len(a.lines)}, false)
	} else {
		a.offerRest()
	}
	if len(a.rest) == 0 {
		a.err = nil
	} else if a.err == nil {
		a.err = errPostponed
	}
	// A suspect may halt the next attempt, so the other lines go first.
	suspects := slices.DeleteFunc(slices.Clone(a.rest), func(s span) bool { return !s.isSuspect() })
	a.rest = append(slices.DeleteFunc(a.rest, span.isSuspect), suspects...)
}

func (a *attempt) offerRest() {
	a.loadLines()
	rest := validRest(a.earlier.rest, a.lines)
	for _, s := range rest {
		if s.isSuspect() {
			a.suspects++
		}
	}
	for _, s := range rest {
		a.offerInParts(s)
	}
}

func (a *attempt) loadLines() {
	lines, state := decompress(a.content.gzip)
	a.lines = lines
	a.content.isDamaged = a.content.isDamaged || state == damaged
}

// offerInParts sends s in requests of the known size, and reports whether the collector has taken each at once.
func (a *attempt) offerInParts(s span) (allTaken bool) {
	allTaken = true
	for s.size() > 0 {
		if err := a.ctx.Err(); err != nil && !a.halted {
			a.err = err
			a.halted = true
		}
		if a.halted || (a.suspects >= suspectsMax && !s.isSuspect()) {
			a.rest = append(a.rest, s)
			return false
		}
		part := a.start(s, a.to.collector.partBytesMax())
		taken := a.offer(part)
		if taken && part.To < s.To {
			a.to.collector.countFullPart()
		}
		allTaken = allTaken && taken
		s.From = part.To
	}
	return allTaken
}

func (a *attempt) offer(s span) (taken bool) {
	wasWorking := a.isWorking()
	err := a.postSpan(s)
	if err == nil {
		if s.isSuspect() {
			a.suspects--
		}
		return true
	}
	a.err = err
	if mayConcernLines(err) {
		a.handleRefusal(s, wasWorking)
	} else {
		a.halt(s)
	}
	return false
}

// isWorking reports whether the collector has taken anything since the previous attempt.
func (a *attempt) isWorking() bool { return a.to.collector.hasTakenSince(a.earlier.triedAt) }

func (a *attempt) halt(s span) {
	a.halted = true
	a.rest = append(a.rest, s)
}

// handleRefusal goes on after a 400 or 413. wasWorking is the result of isWorking before the request.
func (a *attempt) handleRefusal(s span, wasWorking bool) {
	first := a.start(s, s.size()/2)
	isOneLine := first.To == s.To
	switch {
	case s.size() == 0: // damage has left nothing
	case isOneLine && wasWorking:
		a.suspect(s)
	case isOneLine:
		a.halt(s)
	case wasWorking:
		second := span{From: first.To, To: s.To}
		firstTaken := a.offerInParts(first)
		secondTaken := a.offerInParts(second)
		if firstTaken && secondTaken {
			a.to.collector.limitParts(max(first.size(), second.size()))
		}
	default:
		a.offerSample(s)
	}
}

// offerSample sends the rest of s only if the collector takes one line of it. A wrong setting thus costs two requests.
func (a *attempt) offerSample(s span) {
	position := s.From + a.earlier.failures*sampleStep%s.size()
	sample := a.start(span{From: bytes.LastIndexByte(a.lines[:position], '\n') + 1, To: s.To}, 0)
	if err := a.postSpan(sample); err != nil {
		a.err = err
		a.halt(s)
		return
	}
	a.offerInParts(span{From: s.From, To: sample.From})
	a.offerInParts(span{From: sample.To, To: s.To})
}

// suspect keeps or drops a line that a working collector has refused.
func (a *attempt) suspect(line span) {
	if line.isSuspect() {
		line.strikes++
	} else {
		line.suspectSince = time.Now()
		a.suspects++
	}
	if line.strikes < strikesMax || time.Since(line.suspectSince) < suspicionMin {
		a.rest = append(a.rest, line)
		return
	}
	a.suspects--
	a.dropped++
	a.dropAnswer = a.err
}

// start returns the first lines of s that fit into a size, but at least one.
func (a *attempt) start(s span, size int) span {
	text := a.lines[s.From:s.To]
	length := max(len(linesWithin(text, size)), bytes.IndexByte(text, '\n')+1)
	if length > 0 {
		s.To = s.From + length
	}
	return s
}

// postSpan gives a part a key of its own, so that the same key always means the same lines.
func (a *attempt) postSpan(s span) error {
	if s.size() == len(a.lines) && !a.content.isDamaged {
		return a.post(a.name, a.content.gzip)
	}
	return a.post(fmt.Sprintf("%s.%d-%d", a.name, s.From, s.To), compress(a.lines[s.From:s.To]))
}

func (a *attempt) post(key string, body []byte) error {
	sentAt := a.to.collector.now()
	err := a.to.post(a.requests, a.origins, key, body)
	if err == nil {
		a.to.collector.recordTaken(sentAt)
		a.hasTaken = true
	}
	return err
}
