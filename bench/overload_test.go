package main

import (
	"context"
	"errors"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/bench/link"
)

// slowServer takes a second for each response.
type slowServer struct{}

func (slowServer) RoundTrip(*http.Request) (*http.Response, error) {
	<-time.After(time.Second)
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestCrowdDoesNotWaitForEarlierVisitors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &crowd{dial: func(context.Context, *link.Host, net.IP) (http.RoundTripper, error) { return slowServer{}, nil }}
		attempts, _ := c.arrive(t.Context(), phase{1, 10 * time.Second}, phase{20, 10 * time.Second})
		if n := countServed(attempts, 10*time.Second, 20*time.Second, quickVisit); n < 160 || n > 240 {
			t.Errorf("%d visitors of the peak are served, want about 200", n)
		}
		if n := countServed(attempts, 0, time.Hour, 2*time.Second); n != 0 {
			t.Errorf("%d visits took at most 2 s, want each to wait for the page and then for its parts", n)
		}
	})
}

func TestRefusedVisitorsReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &crowd{dial: func(context.Context, *link.Host, net.IP) (http.RoundTripper, error) {
			return nil, errors.New("refused")
		}}
		attempts, _ := c.arrive(t.Context(), phase{100, 10 * time.Second})
		if served := countServed(attempts, 0, time.Hour, patience); served != 0 || len(attempts) < 1600 || len(attempts) > 1900 {
			t.Errorf("%d of %d attempts are served, want none of about 1750", served, len(attempts))
		}
	})
}

func TestUsefulShareOfAnUplink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &crowd{dial: func(context.Context, *link.Host, net.IP) (http.RoundTripper, error) { return slowServer{}, nil }}
		got := c.fillLink(t.Context(), 0.5, 10*time.Minute)
		if got.usefulPercent < 45 || got.usefulPercent > 55 || got.medianSeconds != 2.05 {
			t.Errorf("half the link's rate gives %+v, want about 50 %% in 2.05 s", got)
		}
	})
}

// A node admits an address again that it has admitted before.
func TestEachVisitorHasAnAddressOfItsOwn(t *testing.T) {
	addresses := map[string]bool{}
	for n := range 2000 {
		addresses[link.VisitorAddress(n).String()] = true
	}
	if len(addresses) != 2000 {
		t.Errorf("2000 visitors have %d addresses, want one each", len(addresses))
	}
}
