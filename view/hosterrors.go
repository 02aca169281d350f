package view

import (
	"cmp"
	"fmt"
	"slices"
)

const (
	errorsMin         = 5 // 5xx responses in the window before a host is reported
	warningShare      = 0.05
	criticalShare     = 0.5
	busyRequests      = 20 // per rateSeconds; hosts with fewer use a window of about a minute
	failingHostsShown = 10
)

// hostHistory holds a host's past totals in two rings.
type hostHistory struct {
	seconds [rateSeconds + 1]HostCounters
	minute  [60 / rateSeconds]HostCounters // one entry every rateSeconds
}

func (h *hostHistory) add(second int, c HostCounters) {
	h.seconds[second%len(h.seconds)] = c
	if second%rateSeconds == 0 {
		h.minute[second/rateSeconds%len(h.minute)] = c
	}
}

// recent returns the totals from rateSeconds ago and the latest totals.
func (h *hostHistory) recent(second int) (from, to HostCounters) {
	return h.seconds[(second+1)%len(h.seconds)], h.seconds[second%len(h.seconds)]
}

// errorProblems reports the hosts whose clients get 5xx responses.
func (h *history) errorProblems() (all []Problem) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for name, past := range h.hosts {
		from, to := past.recent(h.seconds)
		window := "10 s"
		if to.Requests-from.Requests < busyRequests {
			from, window = past.minute[(h.seconds/rateSeconds+1)%len(past.minute)], "minute"
		}
		errors, requests := to.Errors-from.Errors, to.Requests-from.Requests
		if name == "" || errors < errorsMin || ratio(errors, requests) < warningShare {
			continue
		}
		level, amount := Warning, "some"
		if ratio(errors, requests) >= criticalShare {
			level, amount = Critical, "most"
		}
		all = append(all, Problem{
			Level: level, Area: "origins", What: fmt.Sprintf("host %s: %s responses are 5xx", name, amount),
			Detail: fmt.Sprintf("%d of %d in the last %s; see edge logs --status 5xx", errors, requests, window),
		})
	}
	slices.SortFunc(all, func(a, b Problem) int { return cmp.Compare(a.What, b.What) })
	return first(MergeProblems(all), failingHostsShown)
}
