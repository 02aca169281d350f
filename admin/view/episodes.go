package view

// episodes.go keeps a problem that has ended from beginning again without a new failure. A problem may be computed
// from a window of time, or from evidence that expires, so the same failures could otherwise count twice.

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// endingRetention is how long episodes remembers that a problem has ended.
const endingRetention = 24 * time.Hour

// episodes follows the problems that have a LastSeen. The others describe the present. The zero value is ready.
type episodes struct {
	mu    sync.Mutex
	open  map[string]Problem   // by ID
	ended map[string]time.Time // by topic: the latest evidence of a problem that has ended
}

// topic is the same for problems that may rest on the same failures, such as those of an origin and its endpoints.
func (p *Problem) topic() string {
	return p.Area + " " + cmp.Or(append(slices.Clip(firstN(p.Subjects, 1)), p.Code)...)
}

// current returns the problems that find reports, without those whose evidence belongs to a problem that has ended.
func (e *episodes) current(find func() []Problem) (all []Problem) {
	e.mu.Lock() // also during find, so that an older result never follows a newer one
	defer e.mu.Unlock()
	open, critical, ended := map[string]Problem{}, map[string]bool{}, map[string]time.Time{}
	for _, p := range find() {
		if !p.LastSeen.IsZero() {
			if _, continues := e.open[p.ID()]; !continues && !p.LastSeen.After(e.ended[p.topic()]) {
				continue
			}
			open[p.ID()] = p
			critical[p.topic()] = critical[p.topic()] || p.Level == Critical
		}
		all = append(all, p)
	}
	maps.Copy(ended, e.ended)
	for id, p := range e.open {
		switch _, continues := open[id]; {
		case continues:
		case p.Level != Critical && critical[p.topic()]: // it is only hidden, as an endpoint's by its origin's
			open[id] = p
		case p.LastSeen.After(ended[p.topic()]):
			ended[p.topic()] = p.LastSeen
		}
	}
	maps.DeleteFunc(ended, func(_ string, at time.Time) bool { return time.Since(at) > endingRetention })
	e.open, e.ended = open, ended
	return all
}
