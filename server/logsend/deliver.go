package logsend

// deliver.go sends segments to one destination.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/request/message"
)

const (
	// concurrentDeliveries lets a busy node keep up with a distant destination.
	concurrentDeliveries = 4
	deliveryTimeout      = 2 * time.Minute
	backoffMin           = time.Second
	backoffMax           = 30 * time.Second
)

// errRefused means that a collector will never accept a segment.
var errRefused = errors.New("the lines are dropped")

type destination struct {
	Destination
	stats     Stats
	wake      chan struct{}
	lastError string // guarded by Sender.mu
}

func (s *Sender) serve(ctx context.Context, d *destination) {
	backoff := backoffMin
	for ctx.Err() == nil {
		progressed, ok := s.deliverAll(ctx, d)
		if progressed {
			backoff = backoffMin
		}
		if ok {
			select {
			case <-ctx.Done():
			case <-d.wake:
			}
			continue
		}
		select {
		case <-ctx.Done():
		case <-time.After(backoff):
		}
		backoff = min(2*backoff, backoffMax)
	}
}

// deliverAll sends segments until none is left, which makes ok true, or until a whole round has failed.
// The first round has one segment, so that a destination that is down gets little.
func (s *Sender) deliverAll(ctx context.Context, d *destination) (progressed, ok bool) {
	for count := 1; ctx.Err() == nil; count = concurrentDeliveries {
		segments := s.nextSegments(d, count)
		if len(segments) == 0 {
			return progressed, true
		}
		var round sync.WaitGroup
		var settled atomic.Bool
		for _, g := range segments {
			round.Go(func() {
				if s.deliver(ctx, d, g) {
					settled.Store(true)
				}
			})
		}
		round.Wait()
		if !settled.Load() {
			break
		}
		progressed = true
	}
	return progressed, false
}

// nextSegments returns the oldest of the segments that have failed least, so that one cannot hold up the others.
func (s *Sender) nextSegments(d *destination, count int) []*segment {
	s.mu.Lock()
	defer s.mu.Unlock()
	var next []*segment
	for _, g := range s.segments {
		failures, needed := g.failures[d.Origin]
		if !needed {
			continue
		}
		at := len(next)
		for at > 0 && next[at-1].failures[d.Origin] > failures {
			at--
		}
		next = slices.Insert(next, at, g)
		next = next[:min(len(next), count)]
	}
	return next
}

// deliver sends a segment once, and reports whether that has settled it.
func (s *Sender) deliver(ctx context.Context, d *destination, g *segment) bool {
	body, err := s.read(g)
	if err == nil && body == nil {
		s.settle(g, d)
		return true
	}
	if err == nil {
		err = s.send(ctx, d, g.objectName(), body)
	}
	if err != nil && ctx.Err() != nil {
		return false
	}
	s.recordResult(d, g, err)
	switch {
	case err == nil:
		s.settle(g, d)
		d.stats.Delivered.Add(1)
	case errors.Is(err, errRefused):
		if s.settle(g, d) {
			d.stats.Refused.Add(countLines(body))
		}
	default:
		d.stats.Failures.Add(1)
		return false
	}
	return true
}

// recordResult keeps the error of a delivery, and logs the first of consecutive ones.
func (s *Sender) recordResult(d *destination, g *segment, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		d.lastError = ""
		return
	}
	if d.lastError == "" {
		s.log.Error("cannot deliver the access log", "origin", d.Origin, "err", err)
	}
	d.lastError = err.Error()
	if _, needed := g.failures[d.Origin]; needed {
		g.failures[d.Origin]++
	}
}

func (s *Sender) send(ctx context.Context, d *destination, name string, body []byte) error {
	ctx, cancel := context.WithTimeout(ctx, deliveryTimeout)
	defer cancel()
	if s.origins.IsBucket(d.Origin) { // a bucket's 400 is about the key or the region, and never about the lines
		return s.origins.PutObject(ctx, d.Origin, name, "application/gzip", body)
	}
	status, err := s.origins.Post(ctx, d.Origin, cmp.Or(d.Path, "/"), d.fields(name), body)
	switch {
	case err != nil:
		return err
	case status == http.StatusBadRequest, status == http.StatusRequestEntityTooLarge:
		return fmt.Errorf("status %d: %w", status, errRefused)
	case status/100 != 2:
		return fmt.Errorf("status %d", status)
	}
	return nil
}

// fields returns the headers of a POST.
func (d *destination) fields(name string) []message.Field {
	values := map[string]string{
		"content-type": "application/x-ndjson", "content-encoding": "gzip", "idempotency-key": name, "user-agent": "edge",
	}
	for header, value := range d.Headers {
		values[strings.ToLower(header)] = strings.TrimSpace(value)
	}
	var fields []message.Field
	for header, value := range values {
		fields = append(fields, message.Field{Name: header, Value: value})
	}
	return fields
}
