package view

import (
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestEndedProblemNeedsANewFailure(t *testing.T) {
	start := time.Now()
	at := func(second int, code, level string, subjects ...string) Problem {
		return Problem{Code: code, Level: level, Subjects: subjects, LastSeen: start.Add(time.Duration(second) * time.Second)}
	}
	endpoint, state := at(1, "endpoint", Degraded, "web", "a"), Problem{Code: "state"}
	var e episodes
	for _, step := range []struct {
		name  string
		found []Problem
		want  string
	}{
		{"an endpoint fails", []Problem{endpoint, state}, "endpoint state"},
		{"the other fails too", []Problem{at(2, "origin", Critical, "web")}, "origin"},
		{"the other works again", []Problem{endpoint, state}, "endpoint state"},
		{"both work", nil, ""},
		{"the old failures again", []Problem{endpoint, at(2, "origin", Critical, "web")}, ""},
		{"the old failures under another code", []Problem{at(2, "refreshes", Warning, "web")}, ""},
		{"another origin", []Problem{at(1, "origin", Critical, "api")}, "origin"},
		{"a new failure", []Problem{at(3, "origin", Critical, "web")}, "origin"},
	} {
		var got []string
		for _, p := range e.current(func() []Problem { return step.found }) {
			got = append(got, p.Code)
		}
		checkEqual(t, step.name, strings.Join(got, " "), step.want)
	}
}

// The window of the errors changes between ten seconds and a minute as the traffic rises and falls.
func TestErrorsDoNotReturnWhenTrafficFalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 2))
		var h history
		var total HostCounters
		second := func(requests, errors uint64) []Problem {
			time.Sleep(time.Second) // in a synctest bubble
			total.Requests, total.Errors = total.Requests+requests, total.Errors+errors
			h.add(func(host func(string, HostCounters)) Counters { host("a.test", total); return Counters{} }, new(recorder))
			return h.errorProblems()
		}
		for range 50 {
			checkEqual(t, "problems in an outage", len(second(30, 30)), 1)
			hasEnded, rate := false, r.Uint64N(5)
			for range 70 {
				isShown := len(second(r.Uint64N(rate+1)+25*(r.Uint64N(20)/19), 0)) > 0
				checkEqual(t, "the problem has returned", hasEnded && isShown, false)
				hasEnded = !isShown
			}
		}
	})
}

func TestSharedFetchSaysSo(t *testing.T) {
	r := request(Fetched, "/slow")
	r.Shared = true
	e := r.toEntry()
	own := e.forTenant()
	checkEqual(t, "labels", e.Label()+" "+own.Label(), "shared shared")
}
