package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// result is a results file: a table for people, and what it was made of.
type result struct {
	Topic    string              `json:"topic"`
	Title    string              `json:"title"`
	Text     string              `json:"text"`
	Note     string              `json:"note,omitempty"`
	Date     string              `json:"date"`
	Command  string              `json:"command"`
	Machine  string              `json:"machine"`
	Versions map[string]string   `json:"versions"`
	Columns  []string            `json:"columns"`
	Rows     [][]string          `json:"rows"`
	Bars     []bars              `json:"bars,omitempty"` // to be drawn, in the order of Columns
	Samples  map[string][]sample `json:"samples,omitempty"`
}

func (r *result) write(file string) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, append(text, '\n'), 0o644)
}

// markdown returns the section of the page that is about this result.
func (r *result) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "## %s\n\n%s\n\n", r.Title, r.Text)
	if len(r.Bars) > 0 {
		fmt.Fprintf(&b, "![%s](%s)\n\n", r.Title, r.plotFile())
	}
	fmt.Fprintf(&b, "| %s |\n|%s\n", strings.Join(r.Columns, " | "), strings.Repeat("---|", len(r.Columns)))
	for _, row := range r.Rows {
		fmt.Fprintf(&b, "| %s |\n", strings.Join(row, " | "))
	}
	if r.Note != "" {
		fmt.Fprintf(&b, "\n%s\n", r.Note)
	}
	var versions []string
	for _, name := range slices.Sorted(maps.Keys(r.Versions)) {
		versions = append(versions, r.Versions[name])
	}
	fmt.Fprintf(&b, "\n%s, `%s`, on %s.", r.Date, r.Command, r.Machine)
	if len(versions) > 0 {
		fmt.Fprintf(&b, " %s.", strings.Join(versions, "; "))
	}
	b.WriteString("\n")
	return b.String()
}

const pageHead = `# What it costs to serve

Assembled by ` + "`make bench`" + ` from bench/results; do not edit by hand.

Each table compares programs on one machine in one run. They take turns, each is warmed up
before each round, and the median round counts. CPU is user and system time of the server.
A ratio below 1 means that the edge takes less. Unless a table says otherwise, the edge uses
all cores, nginx, HAProxy and Traffic Server have one worker, and all four write access logs.

Compare figures within a table only. Clients and servers share the machine, so rates and
times vary far more than ratios of CPU. A load average well above the number of cores means
that other work ran too. After ` + "`make build`" + `, the command under a table measures it again.
`

// firstTopics lead the page, in this order.
var firstTopics = []string{"http1", "http1-tls", "http2", "http3", "other", "viewer", "disk", "miss", "pass", "pass-h2", "handshakes", "burst", "latency", "heap", "idle", "layer4-tcp", "layer4-udp"}

// loadResults reads all results in a directory, in the order of the page.
func loadResults(dir string) ([]*result, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return nil, err
	}
	var all []*result
	for _, file := range files {
		raw, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		r := new(result)
		if err := json.Unmarshal(raw, r); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		all = append(all, r)
	}
	rank := func(r *result) int { return slices.Index(append(slices.Clip(firstTopics), r.Topic), r.Topic) }
	slices.SortStableFunc(all, func(a, b *result) int { return rank(a) - rank(b) })
	return all, nil
}

// page is what people read of the results.
func page(all []*result) string {
	text := pageHead
	for _, r := range all {
		text += "\n" + r.markdown()
	}
	return text
}

// assemble writes the page and the plots beside it.
func assemble(results, file string) error {
	all, err := loadResults(results)
	if err != nil {
		return err
	}
	for _, r := range all {
		if len(r.Bars) == 0 {
			continue
		}
		if err := os.WriteFile(filepath.Join(filepath.Dir(file), r.plotFile()), []byte(r.plot()), 0o644); err != nil {
			return err
		}
	}
	return os.WriteFile(file, []byte(page(all)), 0o644)
}
