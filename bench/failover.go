package main

// failover.go counts the requests that fail while origins restart, hang or disappear. A cell is one set-up of
// endpoints in one event. All cells run at once behind each proxy, and each has its own endpoints.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	eventLength = time.Minute
	// A round whose requests or steps were later than lagMax is discarded, at most discardedRoundsMax times.
	lagMax             = time.Second
	discardedRoundsMax = 2

	failedTotalRow        = "failed requests, basic cells"
	slowTotalRow          = "slow requests, basic cells"
	furtherFailedTotalRow = "failed requests, further cells"
	furtherSlowTotalRow   = "slow requests, further cells"
)

// originSetup is how a proxy is told to use its endpoints.
type originSetup struct {
	name      string
	endpoints int
	standby   bool // the second endpoint is used only if the first fails
	checked   bool // HTTP health checks
}

var originSetups = []originSetup{
	{name: "one endpoint", endpoints: 1},
	{name: "one endpoint, checked", endpoints: 1, checked: true},
	{name: "two endpoints", endpoints: 2},
	{name: "two endpoints, checked", endpoints: 2, checked: true},
	{name: "primary and standby", endpoints: 2, standby: true},
	{name: "primary and standby, checked", endpoints: 2, standby: true, checked: true},
}

// originEvent is what happens to the endpoints. They are all up at its start.
type originEvent struct {
	name         string
	endpointsMin int
	steps        []eventStep // in the order of time
}

// eventStep changes the state of an endpoint. It is ignored in a set-up without that endpoint.
type eventStep struct {
	second   int
	endpoint int
	state    endpointState
}

var (
	hangEvent        = originEvent{"hang", 1, []eventStep{{5, 0, stateHanging}, {40, 0, stateUp}}}
	deadMachineEvent = originEvent{"dead machine", 1, []eventStep{{5, 0, stateDead}, {40, 0, stateUp}}}
	unavailableEvent = originEvent{"503", 2, []eventStep{{5, 0, stateUnavailable}, {40, 0, stateUp}}}
)

// originEvents are those of the basic cells.
var originEvents = []originEvent{
	{"restart", 1, []eventStep{{5, 0, stateStopped}, {25, 0, stateUp}, {28, 1, stateStopped}, {48, 1, stateUp}}},
	hangEvent,
	deadMachineEvent,
	{"500", 2, []eventStep{{5, 0, stateFailing}, {40, 0, stateUp}}},
	{"both crash", 2, []eventStep{{5, 0, stateCrashed}, {5, 1, stateCrashed}, {25, 0, stateUp}}},
}

// variant is how a further cell differs from the basic ones. It also has the proxy's default header timeout.
type variant struct {
	name      string // "" in a basic cell
	impatient bool   // clients have shortPatience
	oneURL    bool   // all requests are POSTs for it
	http2     bool   // to the endpoints
}

// furtherCases are played by the set-ups with two endpoints and no health checks.
var furtherCases = []struct {
	variant variant
	events  []originEvent
}{
	{variant{name: "impatient", impatient: true}, []originEvent{hangEvent, deadMachineEvent}},
	{variant{name: "one URL", oneURL: true}, []originEvent{hangEvent, unavailableEvent}},
	{variant{name: "HTTP/2", http2: true}, []originEvent{deadMachineEvent}},
}

// failoverCase is a row of the table.
type failoverCase struct {
	setup   originSetup
	event   originEvent
	variant variant
}

// isBasic reports whether c is one of the cases whose totals are compared between releases. Do not add to them.
func (c failoverCase) isBasic() bool { return c.variant == variant{} }

func (c failoverCase) title() string {
	if c.isBasic() {
		return c.setup.name + ": " + c.event.name
	}
	return c.setup.name + ", " + c.variant.name + ": " + c.event.name
}

// failoverCases returns every set-up in every event that applies to it, and then the further cases.
func failoverCases() []failoverCase {
	var cases []failoverCase
	for _, setup := range originSetups {
		for _, event := range originEvents {
			if setup.endpoints >= event.endpointsMin {
				cases = append(cases, failoverCase{setup: setup, event: event})
			}
		}
	}
	for _, setup := range originSetups {
		if setup.endpoints < 2 || setup.checked {
			continue
		}
		for _, further := range furtherCases {
			for _, event := range further.events {
				cases = append(cases, failoverCase{setup, event, further.variant})
			}
		}
	}
	return cases
}

const failoverText = "Failed / slow requests, of the %d in each cell: %d a second for a minute. " +
	"40 %% are cacheable GETs, 40 %% are uncacheable GETs, and 20 %% are POSTs. Endpoints answer in about %v. " +
	"A request counts as *failed* only if an endpoint was up when it was sent. " +
	"It is *slow* if it takes %v or more, whether it fails or not.\n\n" +
	"- *restart*: each endpoint in turn finishes its requests, and refuses connections for 20 s.\n" +
	"- *hang*, *dead machine*, *500*, *503*: for 35 s, the first endpoint accepts connections but answers nothing, " +
	"drops all packets, or answers everything with that status.\n" +
	"- *both crash*: both endpoints reset their connections, and the first returns after 20 s.\n\n" +
	"The 26 *basic* cells are the same in each release. In the *further* ones, clients are *impatient* and wait " +
	"3 s instead of 25 s, all requests are POSTs for *one URL*, or the endpoints speak *HTTP/2*, except to nginx."

const failoverNote = "All proxies get 5 s to connect, and write no access log. " +
	"They wait 10 s for a response header, but in the further cells 60 s, the default of edge and nginx. " +
	"*Checked* means HTTP health checks, every 5 s by edge and every 2 s by HAProxy. " +
	"Otherwise edge has its defaults and no checks, and HAProxy has TCP checks. " +
	"HAProxy has `retries 3`, `option redispatch 1` and, except for POST, `retry-on all-retryable-errors`. " +
	"nginx has `proxy_next_upstream` for errors, timeouts and 502 to 504, and no checks in any row. " +
	"The totals are the sums of the cells, so they depend on this choice of events."

// failoverRound holds the counts of one round, by proxy and then by case.
type failoverRound [][]requestCounts

func measureFailover(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	cases := failoverCases()
	wanted := s.rounds
	if s.short {
		wanted = 1 // an event cannot be shortened, because the proxies' timeouts are real
	}
	var rounds []failoverRound
	for discarded := 0; len(rounds) < wanted; {
		round, lag, err := s.playFailoverRound(ctx, cases)
		if err != nil {
			return nil, err
		}
		basic, further := round.totals(cases)
		fmt.Printf("%s %v, further %v, at most %v late\n", t.name, basic, further, lag.Round(time.Millisecond))
		switch {
		case lag <= lagMax:
			rounds = append(rounds, round)
		case discarded == discardedRoundsMax:
			return nil, errors.New("the machine is too busy to send requests on time")
		default:
			discarded++
			fmt.Println("that round was too late, and is repeated")
		}
	}
	r := s.newResult(t)
	r.Text = fmt.Sprintf(failoverText, requestsPerEvent, requestsPerSecond, serviceTime, slowRequestMin)
	var named benchmarkTopic
	for _, proxy := range failoverProxies {
		named.servers = append(named.servers, &server{name: proxy.name})
	}
	r.Columns = named.columns()
	r.Rows = failoverRows(cases, rounds)
	return r, nil
}

// playFailoverRound plays all cases behind new proxies. lag is how late a request or a step was at most.
func (s *suite) playFailoverRound(
	ctx context.Context, cases []failoverCase,
) (round failoverRound, lag time.Duration, err error) {
	defer s.stopProcessesFrom(len(s.processes))
	var all []*failoverCell
	defer func() {
		for _, cell := range all {
			cell.close()
		}
	}()
	for p, proxy := range failoverProxies {
		for i, c := range cases {
			cell, err := startCell(c, p, i)
			if err != nil {
				return nil, 0, err
			}
			all = append(all, cell)
		}
		if err := s.startFailoverProxy(ctx, proxy, all[p*len(cases):]); err != nil {
			return nil, 0, err
		}
	}
	// The pause lets the first health checks finish.
	start := time.Now().Add(3 * time.Second)
	playing, ctx := errgroup.WithContext(ctx)
	for i, cell := range all {
		// Spread the cases over the gap between two requests.
		offset := requestGap * time.Duration(i%len(cases)) / time.Duration(len(cases))
		playing.Go(func() error { return cell.play(ctx, start.Add(offset)) })
	}
	if err := playing.Wait(); err != nil {
		return nil, 0, err
	}
	var counts []requestCounts
	for _, cell := range all {
		counts = append(counts, cell.counts)
		lag = max(lag, cell.lag)
	}
	return slices.Collect(slices.Chunk(counts, len(cases))), lag, nil
}

// totals returns the sums of each proxy's basic cells, and of its further ones.
func (r failoverRound) totals(cases []failoverCase) (basic, further []requestCounts) {
	basic = make([]requestCounts, len(r))
	further = make([]requestCounts, len(r))
	for proxy, cells := range r {
		for i, cell := range cells {
			total := &further[proxy]
			if cases[i].isBasic() {
				total = &basic[proxy]
			}
			total.failed += cell.failed
			total.slow += cell.slow
		}
	}
	return basic, further
}

// medianRound returns the median of each count, rounded to whole requests.
func medianRound(rounds []failoverRound) failoverRound {
	medians := make(failoverRound, len(rounds[0]))
	for proxy, cells := range rounds[0] {
		for i := range cells {
			var failed, slow []float64
			for _, round := range rounds {
				failed = append(failed, float64(round[proxy][i].failed))
				slow = append(slow, float64(round[proxy][i].slow))
			}
			cell := requestCounts{failed: int(math.Round(median(failed))), slow: int(math.Round(median(slow)))}
			medians[proxy] = append(medians[proxy], cell)
		}
	}
	return medians
}

// failoverRows returns the rows of totals, and then a row for each case. Only the totals have ratios, because
// many cells are zero.
func failoverRows(cases []failoverCase, rounds []failoverRound) [][]string {
	medians := medianRound(rounds)
	basic, further := medians.totals(cases)
	rows := totalRows(failedTotalRow, slowTotalRow, basic)
	rows = append(rows, totalRows(furtherFailedTotalRow, furtherSlowTotalRow, further)...)
	for i, c := range cases {
		line := make([]string, len(rows[0]))
		line[0] = c.title()
		for proxy, cells := range medians {
			line[1+proxy] = cells[i].String()
		}
		rows = append(rows, line)
	}
	return rows
}

func totalRows(failedName, slowName string, totals []requestCounts) [][]string {
	var failed, slow []float64
	for _, total := range totals {
		failed = append(failed, float64(total.failed))
		slow = append(slow, float64(total.slow))
	}
	return [][]string{formatRow(failedName, "%.0f", failed), formatRow(slowName, "%.0f", slow)}
}
