package node

import (
	"fmt"
	"strings"
	"testing"

	"edgecdn/origin/pool"
)

func TestOverloadProblemsNameTheRemedy(t *testing.T) {
	for _, c := range []struct {
		state  pool.State
		remedy string
	}{
		{pool.State{Concurrency: pool.DefaultConcurrency, Active: 1000, Slow: 31}, ""},
		{pool.State{Concurrency: 4096, Slow: 1000}, ""},
		{pool.State{Concurrency: 8, Waiting: 100}, ""},
		{pool.State{Concurrency: pool.DefaultConcurrency, Slow: 32}, "set origins.web.concurrency"},
		{pool.State{Concurrency: 8, Overloaded: true}, "set origins.web.tickets"},
		{pool.State{Concurrency: 8, Overloaded: true, Tickets: true}, "add capacity"},
	} {
		if got := overloadProblems("web", c.state); (got == nil) != (c.remedy == "") || !strings.Contains(fmt.Sprint(got), c.remedy) {
			t.Errorf("%+v: got %v, want the remedy %q", c.state, got, c.remedy)
		}
	}
}
