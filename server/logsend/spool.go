package logsend

// spool.go finds finished segments, records who has received them, and keeps them within the limit.

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"edgecdn/internal/machine"
)

const (
	spoolBytesMax = 1 << 30
	// spoolBytesMin is the limit on a full disk. It leaves working destinations the time to take a segment.
	spoolBytesMin = 8 << 20
	// chargedBytesMin is the least that a segment counts toward the limit, which therefore also limits their number.
	chargedBytesMin = 64 << 10
	// abandonedAge is the age at which an empty file is no longer one that its writer is about to lock.
	abandonedAge = time.Hour
)

// spoolLimit leaves half of the space that the spool could take to purges and published sites.
func spoolLimit(used, free int64) int64 { return min(spoolBytesMax, max(spoolBytesMin, (used+free)/2)) }

// scan brings the list of segments up to date with the directory.
func (s *Sender) scan() error {
	s.scanning.Lock()
	defer s.scanning.Unlock()
	entries, err := os.ReadDir(s.writer.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	receipts := map[string][]string{} // the origins that have each segment
	for _, entry := range entries {   // a segment sorts before its receipts
		match := spoolFile.FindStringSubmatch(entry.Name())
		if match == nil {
			continue
		}
		name, origin := match[1], match[2]
		if origins, exists := receipts[name]; exists {
			receipts[name] = append(origins, origin)
		} else if origin == "" {
			receipts[name] = nil
		} else {
			s.remove(entry.Name())
		}
	}
	var segments []*segment
	for _, g := range s.segments {
		if _, exists := receipts[g.name]; exists {
			segments = append(segments, g)
			delete(receipts, g.name)
		}
	}
	for name, origins := range receipts {
		if g := s.discover(name, origins); g != nil {
			segments = append(segments, g)
		}
	}
	slices.SortFunc(segments, func(a, b *segment) int {
		return cmp.Or(a.modified.Compare(b.modified), cmp.Compare(a.name, b.name))
	})
	s.mu.Lock()
	s.segments = segments
	s.mu.Unlock()
	s.enforceLimit(segments)
	return nil
}

// discover returns the segment in a file, or nil if there is nothing to send yet or any more.
func (s *Sender) discover(name string, deliveredTo []string) *segment {
	info, finished := statFinished(filepath.Join(s.writer.dir, name))
	if !finished || (info.Size() == 0 && time.Since(info.ModTime()) < abandonedAge) {
		return nil
	}
	g := &segment{name: name, bytes: info.Size(), modified: info.ModTime(), found: time.Now()}
	g.deliveries = map[string]delivery{}
	for _, d := range s.destinations {
		switch {
		case slices.Contains(deliveredTo, d.Origin):
		case slices.Contains(deliveredTo, d.Origin+restSuffix):
			g.deliveries[d.Origin] = delivery{rest: s.loadRest(g, d)}
		default:
			g.deliveries[d.Origin] = delivery{}
		}
	}
	if len(g.deliveries) == 0 || g.bytes == 0 {
		s.remove(name)
		return nil
	}
	return g
}

// enforceLimit drops the oldest segments until the others fit.
func (s *Sender) enforceLimit(segments []*segment) {
	var used, charged int64
	for _, g := range segments {
		used += g.bytes
		charged += max(g.bytes, chargedBytesMin)
	}
	limit := int64(spoolBytesMax)
	if _, free, err := machine.DiskSpace(s.writer.dir); err == nil {
		limit = spoolLimit(used, free)
	}
	for _, g := range segments {
		if used <= min(limit, s.bytesMax) && charged <= s.bytesMax {
			break
		}
		file, _ := os.ReadFile(filepath.Join(s.writer.dir, g.name)) // only to count its lines
		lines, _ := decompress(file)
		for _, d := range s.destinations {
			if state, wasNeeded := s.settle(g, d); wasNeeded {
				d.stats.Overflowed.Add(countLines(lines, state.rest))
			}
		}
		used -= g.bytes
		charged -= max(g.bytes, chargedBytesMin)
	}
}

// settle records that a destination no longer needs a segment, and reports whether it did until now.
func (s *Sender) settle(g *segment, d *destination) (state delivery, wasNeeded bool) {
	s.mu.Lock()
	state, wasNeeded = g.deliveries[d.Origin]
	delete(g.deliveries, d.Origin)
	last := len(g.deliveries) == 0
	s.mu.Unlock()
	if last {
		s.remove(g.name)
	} else if wasNeeded {
		// Without its receipt, the next process repeats the delivery.
		_ = os.WriteFile(filepath.Join(s.writer.dir, g.name+"@"+d.Origin), nil, 0o600)
	}
	return state, wasNeeded
}

// remove deletes a file of the spool. After a failure, the next process finds it again.
func (s *Sender) remove(name string) { _ = os.Remove(filepath.Join(s.writer.dir, name)) }
