package main

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// exactTopics are counted or computed, so their figures are not rounded.
var exactTopics = []string{
	"crawlers", "failover", "hitratio", "offload", "cookies", "steering",
}

// exactRows matches the names of rows with counts.
var exactRows = regexp.MustCompile(`origin requests|failed requests|^purges|^receipts`)

// rounded returns the result with two significant digits in each measured figure. More would be noise.
func (r *result) rounded() *result {
	if slices.Contains(exactTopics, r.Topic) {
		return r
	}
	out := *r
	out.Rows = nil
	for _, row := range r.Rows {
		row = slices.Clone(row)
		counted := exactRows.MatchString(row[0])
		for i := 1; i < len(row) && !counted; i++ {
			if !strings.HasPrefix(r.Columns[i], "ratio") { // the summary marks losses by it
				row[i] = roundCell(row[i])
			}
		}
		out.Rows = append(out.Rows, row)
	}
	return &out
}

// roundCell rounds the number at the start of a cell such as "642 ms". It adds no digits.
func roundCell(cell string) string {
	number, _, _ := strings.Cut(cell, " ")
	value, err := strconv.ParseFloat(number, 64)
	if err != nil || value < 1 {
		return cell
	}
	value, _ = strconv.ParseFloat(strconv.FormatFloat(value, 'g', 2, 64), 64)
	decimals := 0
	if value < 10 && strings.Contains(number, ".") {
		decimals = 1
	}
	return strconv.FormatFloat(value, 'f', decimals, 64) + cell[len(number):]
}
