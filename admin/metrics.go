package admin

// metrics.go converts the node's samples to Prometheus metrics.

import (
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// Kind is the type of a metric.
type Kind uint8

// Metric types. A Counter only increases, and its name ends in _total. A Gauge can also decrease. A
// Histogram has Buckets.
const (
	Counter Kind = iota + 1
	Gauge
	Histogram
)

// Sample is the current value of one time series.
type Sample struct {
	// Name follows Prometheus conventions, with base units: edge_..._seconds, _bytes, _total.
	Name string
	// Help is one sentence; the same for all samples of a name.
	Help string
	Kind Kind
	// Labels may be in any order, but all samples of a metric need the same label names. Values must
	// come from bounded sets.
	Labels []Label
	// Value is the value of a Counter or Gauge.
	Value float64
	// Buckets, Sum and Count describe the observations of a Histogram.
	Buckets []Bucket
	Sum     float64
	Count   uint64
}

// Label is a label's name and value.
type Label struct{ Name, Value string }

// Bucket is the cumulative count of observations less than or equal to LE. The +Inf bucket is omitted
// because it equals Sample.Count.
type Bucket struct {
	LE    float64
	Count uint64
}

// collector gathers all samples on each scrape. It is an "unchecked" collector, which declares no
// metrics in advance, so a new metric is added in only one place.
type collector struct{ samples func(emit func(Sample)) }

func (c collector) Describe(chan<- *prometheus.Desc) {}

func (c collector) Collect(metrics chan<- prometheus.Metric) {
	// A description is expensive, and thousands of origins share the same ones.
	type family struct {
		desc   *prometheus.Desc
		labels []string
	}
	families := map[string]family{}
	var names, values []string
	c.samples(func(s Sample) {
		names, values = names[:0], values[:0]
		for _, l := range s.Labels {
			names, values = append(names, l.Name), append(values, l.Value)
		}
		f, ok := families[s.Name]
		if !ok || !slices.Equal(f.labels, names) {
			f.labels = slices.Clone(names)
			f.desc = prometheus.NewDesc(s.Name, s.Help, f.labels, nil)
			families[s.Name] = f
		}
		metrics <- s.metric(f.desc, values)
	})
}

func (s Sample) metric(desc *prometheus.Desc, values []string) prometheus.Metric {
	var m prometheus.Metric
	var err error
	switch s.Kind {
	case Counter:
		m, err = prometheus.NewConstMetric(desc, prometheus.CounterValue, s.Value, values...)
	case Gauge:
		m, err = prometheus.NewConstMetric(desc, prometheus.GaugeValue, s.Value, values...)
	case Histogram:
		buckets := make(map[float64]uint64, len(s.Buckets))
		for _, b := range s.Buckets {
			buckets[b.LE] = b.Count
		}
		m, err = prometheus.NewConstHistogram(desc, s.Count, s.Sum, buckets, values...)
	default:
		err = fmt.Errorf("admin: sample %s has no kind", s.Name)
	}
	if err != nil {
		return prometheus.NewInvalidMetric(desc, err)
	}
	return m
}

// newRegistry returns a registry with the samples and the standard Go and process metrics.
func newRegistry(samples func(emit func(Sample))) *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		collector{samples},
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return registry
}
