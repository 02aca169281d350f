package main

// purge_nodes.go prints each node's progress for edge purge --wait.

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"edgecdn/purge"
)

// purgeStates orders the states of a node in a receipt from best to worst.
var purgeStates = []purge.State{purge.Swept, purge.Applied, purge.Fenced, purge.Gone, purge.Pending, purge.Unreachable}

// purgeNodes holds each node's worst state and latest timestamp across all purges of a command.
type purgeNodes map[string]purge.Node

func (all *purgeNodes) add(nodes []purge.Node) {
	if *all == nil {
		*all = purgeNodes{}
	}
	for _, n := range nodes {
		prev, ok := (*all)[n.Name]
		if ok && slices.Index(purgeStates, prev.State) > slices.Index(purgeStates, n.State) {
			n.State = prev.State
		}
		if ok && prev.At.After(n.At) {
			n.At = prev.At
		}
		(*all)[n.Name] = n
	}
}

func (all purgeNodes) print(w io.Writer) error {
	table := newColumns(w)
	fmt.Fprintln(table, "\nNODE\tSTATE\tSINCE (NODE'S CLOCK)")
	for _, name := range slices.Sorted(maps.Keys(all)) {
		n, at := all[name], "-"
		if !n.At.IsZero() && n.State != purge.Pending && n.State != purge.Unreachable {
			at = n.At.UTC().Format("2006-01-02 15:04:05.000 MST")
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", name, n.State, at)
	}
	return table.Flush()
}
