// Package metrics turns each package's counters into metrics. They are named edge_PACKAGE_name and use base
// units. Most are declared by tags on their fields (see Tagged); the code here adds those that are
// computed or have labels of their own. Label values come only from bounded sets: protocols, outcomes,
// tiers and configured names.
package metrics

import (
	"reflect"
	"strings"
	"sync/atomic"
	"time"

	"edgecdn/admin"
	"edgecdn/internal/histogram"
)

// Emitter receives metric samples. Its methods build them.
type Emitter func(admin.Sample)

func (emit Emitter) Counter(name, help string, value uint64, labels ...admin.Label) {
	emit(admin.Sample{Name: name, Help: help, Kind: admin.Counter, Value: float64(value), Labels: labels})
}

func (emit Emitter) Gauge(name, help string, value float64, labels ...admin.Label) {
	emit(admin.Sample{Name: name, Help: help, Kind: admin.Gauge, Value: value, Labels: labels})
}

// Tagged emits the fields of a struct that have the tags metric and help. A name that ends in _total is
// a counter, and any other a gauge.
func (emit Emitter) Tagged(stats any, labels ...admin.Label) {
	for field, v := range reflect.Indirect(reflect.ValueOf(stats)).Fields() {
		name, ok := field.Tag.Lookup("metric")
		if !ok {
			continue
		}
		s := admin.Sample{Name: name, Help: field.Tag.Get("help"), Kind: admin.Gauge, Labels: labels}
		if strings.HasSuffix(name, "_total") {
			s.Kind = admin.Counter
		}
		if v.CanInt() {
			s.Value = float64(v.Int())
		} else if n, ok := v.Addr().Interface().(*atomic.Int64); ok {
			s.Value = float64(n.Load())
		} else {
			s.Value = float64(v.Addr().Interface().(*atomic.Uint64).Load())
		}
		emit(s)
	}
}

// histogram emits a histogram of durations in seconds, with cumulative buckets as Prometheus requires.
func (emit Emitter) histogram(name, help string, bounds []time.Duration, h *histogram.Histogram, labels ...admin.Label) {
	s := admin.Sample{Name: name, Help: help, Kind: admin.Histogram, Labels: labels}
	s.Sum = time.Duration(h.Sum.Load()).Seconds()
	for i := range len(bounds) + 1 {
		s.Count += h.Buckets[i].Load()
		if i < len(bounds) {
			s.Buckets = append(s.Buckets, admin.Bucket{LE: bounds[i].Seconds(), Count: s.Count})
		}
	}
	emit(s)
}
