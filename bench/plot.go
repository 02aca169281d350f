package main

// plot.go draws results as bar charts, with a group of bars for each row and a bar for each server.

import (
	"fmt"
	"slices"
	"strings"
)

// chartRow holds one row of a chart: each server's CPU time per request, in µs.
type chartRow struct {
	Name string    `json:"name"`
	Cost []float64 `json:"us_per_request"`
}

const (
	plotLeft, plotBarLengthMax = 190, 470 // the x position where bars start, and their maximum length
	plotBarHeight, plotGap     = 14, 12
)

var plotColours = []string{"#1f77b4", "#999999", "#d8b365", "#7fbf7b"} // one per server; a plotted topic cannot have more

func (r *result) plotFile() string { return "images/bench-" + r.Topic + ".svg" }

// plot returns the chart as SVG. Each row has its own scale, because rows differ by orders of
// magnitude.
func (r *result) plot() string {
	var b strings.Builder
	group := plotBarHeight*len(r.Bars[0].Cost) + plotGap
	height := group*len(r.Bars) + 40
	width := plotLeft + plotBarLengthMax + 90
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="11">`+"\n", width, height)
	fmt.Fprintf(&b, `<rect width="%d" height="%d" fill="white"/>`+"\n", width, height)
	for column := range r.Bars[0].Cost {
		x := plotLeft + column*135
		fmt.Fprintf(&b, `<rect x="%d" y="8" width="10" height="10" fill="%s"/><text x="%d" y="17">%s</text>`+"\n", x, plotColours[column], x+15, r.Columns[1+column])
	}
	for i, row := range r.Bars {
		top := 30 + i*group
		fmt.Fprintf(&b, `<text x="6" y="%d">%s</text>`+"\n", top+11, row.Name)
		scale := plotBarLengthMax / slices.Max(row.Cost)
		for column, cost := range row.Cost {
			y := top + column*plotBarHeight
			length := int(cost * scale)
			fmt.Fprintf(&b, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/><text x="%d" y="%d">%s µs</text>`+"\n",
				plotLeft, y, length, plotBarHeight-2, plotColours[column], plotLeft+length+6, y+10,
				roundCell(fmt.Sprintf("%.1f", cost)))
		}
	}
	b.WriteString("</svg>\n")
	return b.String()
}
