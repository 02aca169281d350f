package certs

// CAs limit failed validations: Let's Encrypt refuses orders after five failures for a name in an hour.
// Automatic attempts leave the last one for "edge certs renew". The count is separate from the backoff,
// because it must survive a restart, a change of settings and the removal of the name.

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	validationWindow    = time.Hour
	caValidationsMax    = 5
	validationsPerOrder = 2 // HTTP-01 and TLS-ALPN-01
	// autoValidationsMax is the highest count of failed validations at which an automatic order may
	// start.
	autoValidationsMax = caValidationsMax - 1 - validationsPerOrder
	// urgentWindow is the time before expiry in which orders are not delayed. It leaves an hour for
	// attempts after the longest delay.
	urgentWindow = validationWindow + time.Hour

	validationsExtension = ".failed"
)

// failedValidations holds the latest failed validations of one name on any node. It is immutable once
// stored.
type failedValidations struct {
	key
	Times []time.Time `json:"times"` // the oldest first
	// DNSMismatch is the result of caClient.dnsMismatch at the last failure.
	DNSMismatch string `json:"misdirection,omitempty"`
	Message     string `json:"message"`
}

// timeWhenAtMost returns the time from which at most n failures are within validationWindow. v may be
// nil.
func (v *failedValidations) timeWhenAtMost(n int) time.Time {
	if v == nil || len(v.Times) <= n {
		return time.Time{}
	}
	return v.Times[len(v.Times)-1-n].Add(validationWindow)
}

// expired reports whether no failure counts any more. It is also true after the clock was set back,
// which would otherwise delay orders for too long.
func (v *failedValidations) expired() bool {
	return !time.Now().Before(v.timeWhenAtMost(0)) || v.inFuture()
}

func (v *failedValidations) inFuture() bool {
	return time.Until(v.timeWhenAtMost(0)) > validationWindow+clockSkewMax
}

func (v *failedValidations) check() error {
	switch {
	case len(v.CA) > nameBytesMax || !caPattern.MatchString(v.CA) || !validName(v.Name):
		return errors.New("the CA or the name is not valid")
	case len(v.Times) > caValidationsMax || !slices.IsSortedFunc(v.Times, time.Time.Compare):
		return errors.New("the times are too many or out of order")
	case v.inFuture():
		return errors.New("the last failure is in the future")
	}
	return nil
}

// validationLog holds the failed validations of up to namesMax names. Each is saved in a file next to
// the name's certificate.
type validationLog struct {
	store *store
	log   *slog.Logger

	mu    sync.Mutex // held during file writes, so never locked together with Manager.mu
	byKey map[key]*failedValidations
}

func (l *validationLog) path(k key) string {
	return strings.TrimSuffix(l.store.path(k), ".pem") + validationsExtension
}

// load reads the files. A damaged file is deleted: the CA enforces its limit anyway.
func (l *validationLog) load() {
	for _, file := range glob(l.store.dir, "*/*"+validationsExtension) {
		path, v := filepath.Join(l.store.dir, file), new(failedValidations)
		data, err := os.ReadFile(path)
		if err == nil && json.Unmarshal(data, v) == nil && v.check() == nil && l.path(v.key) == path {
			l.byKey[v.key] = v
			continue
		}
		l.log.Warn("discarding an unreadable count of failed validations", "file", path)
		_ = os.Remove(path) // tried again at the next start
	}
}

// get returns nil if no validation of the name has failed within validationWindow.
func (l *validationLog) get(k key) *failedValidations {
	l.mu.Lock()
	defer l.mu.Unlock()
	if v := l.byKey[k]; !v.expired() {
		return v
	}
	return nil
}

// add counts the failed validations of an order.
func (l *validationLog) add(o *order, message string) {
	if o.failedValidations == 0 {
		return
	}
	v := &failedValidations{key: o.recordKey(o.name), DNSMismatch: o.dnsMismatch, Message: message}
	at := time.Now().UTC()
	if old := l.get(v.key); old != nil {
		v.Times = old.Times
		at = laterTime(at, old.Times[len(old.Times)-1].Add(time.Millisecond)) // a peer's clock may be ahead
	}
	v.Times = slices.Concat(v.Times, slices.Repeat([]time.Time{at}, o.failedValidations))
	v.Times = v.Times[max(len(v.Times)-caValidationsMax, 0):]
	l.put(v)
}

// put stores v if it is later than the stored count. A node receives its peers' counts during its
// claim, before it adds failures, so the later count includes the earlier one.
func (l *validationLog) put(v *failedValidations) {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.byKey[v.key]
	if v.check() != nil || old == nil && len(l.byKey) >= namesMax {
		l.store.stats.Rejected.Add(1)
		return
	}
	if !v.timeWhenAtMost(0).After(old.timeWhenAtMost(0)) && !old.inFuture() {
		return
	}
	v.DNSMismatch, v.Message = printable(v.DNSMismatch), printable(v.Message)
	l.byKey[v.key] = v
	data, _ := json.Marshal(v) // cannot fail
	if err := writePrivate(l.path(v.key), data); err != nil {
		l.store.stats.WriteFailures.Add(1)
		l.log.Error("cannot save the count of failed validations: a restart would reset it", "name", v.Name, "error", err)
	}
}

// deleteExpired deletes the counts that have expired.
func (l *validationLog) deleteExpired() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for k, v := range l.byKey {
		if v.expired() {
			delete(l.byKey, k)
			_ = os.Remove(l.path(k)) // tried again after the next start
		}
	}
}

// isUrgent reports whether delaying the order could let the current certificate expire. That is common
// with the short lifetimes of private CAs, which have no validation limit.
func (o *order) isUrgent() bool {
	return o.currentCert.valid(time.Now()) && time.Until(o.currentCert.certificate.Leaf.NotAfter) < urgentWindow
}

// checkDelay returns the reason why an automatic order must wait, or nil. A DNS mismatch alone never
// delays an order: behind NAT, a proxy or split DNS, a name that seems to point elsewhere can pass
// validation.
func (v *failedValidations) checkDelay(dnsMismatch func() string) error {
	const format = "waiting %s (edge certs renew orders now): %s"
	switch {
	case v == nil:
		return nil
	case time.Now().Before(v.timeWhenAtMost(autoValidationsMax)):
		return fmt.Errorf(format, "to stay below the CA's limit of failed validations", v.Message)
	case v.DNSMismatch != "" && v.DNSMismatch == dnsMismatch():
		return fmt.Errorf(format, "up to an hour for DNS to change", v.Message)
	}
	return nil
}
