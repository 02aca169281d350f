package certs

// failure.go records failed attempts. They are sent to all nodes, so that the whole cluster shares one
// backoff.

import (
	"errors"
	"math/rand/v2"
	"strings"
	"time"
	"unicode"
)

const (
	// The backoff doubles from backoffMin to backoffMax. Half of each wait is random.
	backoffMin, backoffMax = 2 * time.Minute, 6 * time.Hour
	// After a certificate has expired, the wait may grow to this at least. CAs limit the rate of orders.
	expiredBackoffMin = 10 * time.Minute
	retryAfterMax     = 7 * 24 * time.Hour
	messageBytesMax   = 1000
	attemptsMax       = 1 << 20 // caps failure.Attempts
)

// failure is the last failed attempt for a name. It is immutable once it is in a job.
type failure struct {
	key
	// Replaces is the record that the attempt would have replaced. Method is settings.orderMethodHash, or
	// settings.askHash if the application did not approve: that delays no node which needs no approval.
	Replaces revision  `json:"replaces"`
	Method   string    `json:"method"`
	Attempts int       `json:"attempts"`
	Message  string    `json:"message"`
	Next     time.Time `json:"next"`
	// RetryAfter comes from the CA's Retry-After header. Operators cannot override it.
	RetryAfter time.Time `json:"retry_after,omitzero"`
	// MovedAway means that a name on demand was approved, failed its validation, and points elsewhere.
	MovedAway bool `json:"moved_away,omitempty"`
}

// unavailableError means that the CA is unreachable, failing or rate limiting.
type unavailableError struct {
	error
	retryAt     time.Time // its Retry-After, if any
	isRateLimit bool      // the status was 429, which may concern the account or only one domain
}

func (e unavailableError) Unwrap() error { return e.error }

func newFailure(o *order, previous *failure, served *record, err error) *failure {
	f := &failure{key: o.recordKey(o.name), Replaces: revisionOf(o.currentCert), Method: o.orderMethodHash, Attempts: previous.attempts() + 1, Message: err.Error()}
	if isUnapproved(err) {
		f.Method = o.askHash
	}
	if limited, ok := errors.AsType[unavailableError](err); ok {
		f.RetryAfter = limited.retryAt
	}
	wait := min(backoffMin<<min(f.Attempts-1, 10), backoffLimit(served), backoffMax)
	f.Next = laterTime(time.Now().Add(wait/2+rand.N(wait/2)), f.RetryAfter)
	if previous != nil { // nodes keep the later Next, and a manual order may fail before previous.Next
		f.Next = laterTime(f.Next, previous.Next.Add(time.Second))
	}
	return f
}

// backoffLimit allows several attempts before the certificate that clients get expires, and soon afterwards.
// It may be nil, or from another CA.
func backoffLimit(served *record) time.Duration {
	if served == nil {
		return backoffMax
	}
	left := time.Until(served.certificate.Leaf.NotAfter)
	if left > 0 {
		return max(left/4, backoffMin)
	}
	return max(left.Abs()/4, expiredBackoffMin)
}

// isRelevant reports whether f is still relevant. It is not once there is a newer certificate, or once
// the method has changed and RetryAfter has passed.
func (f *failure) isRelevant(s *settings, current *record) bool {
	if f == nil || revisionOf(current).after(f.Replaces) {
		return false
	}
	sameMethod := f.Method == s.orderMethodHash || (s.isOnDemand(f.Name) && f.Method == s.askHash)
	return sameMethod || time.Now().Before(f.RetryAfter)
}

// movedBy returns a copy whose times are later by d.
func (f failure) movedBy(d time.Duration) *failure {
	if f.Next = f.Next.Add(d); !f.RetryAfter.IsZero() {
		f.RetryAfter = f.RetryAfter.Add(d)
	}
	return &f
}

func (f *failure) attempts() int {
	if f == nil {
		return 0
	}
	return f.Attempts
}

// recordFailure stores a failure from any node, unless a later one is known.
func (m *Manager) recordFailure(f *failure) {
	f.RetryAfter = earlierTime(f.RetryAfter, time.Now().Add(retryAfterMax)).UTC()
	f.Next = earlierTime(f.Next, laterTime(time.Now().Add(backoffMax), f.RetryAfter)).UTC()
	f.Message, f.Attempts = printable(f.Message), min(max(f.Attempts, 1), attemptsMax)
	m.mu.Lock()
	defer m.mu.Unlock()
	s, j, current := m.settings.Load(), m.jobs[f.key], m.store.get(f.key)
	if !f.isRelevant(s, current) {
		return
	}
	if j == nil && f.CA == s.caID && s.mayOrderOnDemand(f.Name) && len(m.jobs) < jobsMax {
		j = new(job)
		m.jobs[f.key] = j
	}
	if j == nil {
		return
	}
	if old := j.lastFailure(s, current); old == nil || f.Next.After(old.Next) {
		now := time.Now()
		j.failure, j.startAt, j.retryAt = f, time.Time{}, now.Add(f.Next.Sub(now))
		if s.isOnDemand(f.Name) {
			m.noteFailureLocked(s, j, f)
		}
		m.wake()
	}
}

// printable reduces a message to one short, printable line. CA errors can quote responses from
// untrusted servers.
func printable(message string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, strings.ToValidUTF8(message[:min(len(message), messageBytesMax)], ""))
}
