package dnsgeo

// shed.go decides what percentage of its clients an overloaded node sheds. The state is kept here, so
// that pickNodes remains a pure function.
//
//	load above leave.load    one step up, every shedIncreaseInterval
//	load in between          no change
//	load below leave.return  half a step down, every shedDecreaseInterval
//
// A step takes effect only as cached answers expire, so steps are small and infrequent, and each change
// of direction halves them. The percentage settles once the load is between the thresholds.

import "time"

const (
	shedStep             = 10 // percent
	shedIncreaseInterval = 10 * time.Second
	shedDecreaseInterval = 30 * time.Second
	// shedDoubleStepLoadPercent is the load, in percent, above which upward steps are doubled.
	shedDoubleStepLoadPercent = 120
)

// shedder is the load shedding state of one node.
type shedder struct {
	percent    int
	step       int
	increasing bool
	nextStepAt time.Time // earliest time of the next step
}

// observe takes the load as a percentage of capacity, and returns the percentage of clients to shed.
func (s *shedder) observe(now time.Time, load int, leave *Leave) int {
	if now.Before(s.nextStepAt) {
		return s.percent
	}
	if s.percent == 0 {
		s.step, s.increasing = shedStep, true
	}
	switch {
	case load > leave.Load && s.percent < 100:
		s.setDirection(true)
		step := s.step
		if load > shedDoubleStepLoadPercent {
			step *= 2
		}
		s.percent = min(s.percent+step, 100)
		s.nextStepAt = now.Add(shedIncreaseInterval)
	case load < leave.Return && s.percent > 0:
		s.setDirection(false)
		s.percent = max(s.percent-max(s.step/2, 1), 0)
		s.nextStepAt = now.Add(shedDecreaseInterval)
	}
	return s.percent
}

// setDirection records the direction of a step, and halves the step size if it has changed.
func (s *shedder) setDirection(rising bool) {
	if s.increasing != rising {
		s.step, s.increasing = max(s.step/2, 1), rising
	}
}

// coldExclusionMax limits how long a cold node is excluded from answers. Without clients, its cache
// would never warm up.
const coldExclusionMax = 5 * time.Minute

// expireCold clears the Cold flag of nodes that have been cold for coldExclusionMax.
func (r *Responder) expireCold(nodes []Node, now time.Time) []Node {
	since := make(map[string]time.Time)
	for i := range nodes {
		n := &nodes[i]
		if !n.Cold {
			continue
		}
		began, ok := r.coldSince[n.Name]
		if !ok {
			began = now
		}
		since[n.Name] = began
		n.Cold = now.Sub(began) < coldExclusionMax
	}
	r.coldSince = since
	return nodes
}

// applyShedding sets each node's Shed from its load. It keeps state only for current nodes that are
// shedding.
func (r *Responder) applyShedding(nodes []Node, now time.Time) []Node {
	seen := make(map[string]*shedder, len(r.shedders))
	for i := range nodes {
		n := &nodes[i]
		s := r.shedders[n.Name]
		if s == nil {
			if n.Load <= r.cfg.Leave.Load {
				continue
			}
			s = new(shedder)
		}
		n.Shed = s.observe(now, n.Load, &r.cfg.Leave)
		if s.percent > 0 {
			seen[n.Name] = s
		}
	}
	r.shedders = seen
	return nodes
}
