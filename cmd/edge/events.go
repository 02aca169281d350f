package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"text/tabwriter"

	"edgecdn/admin/view"
)

const eventBytesMax = 64 << 20

// watchEvents reads server-sent events from path and passes each to handle, until it returns false.
func watchEvents[T any](f nodeFlags, path string, handle func(*T) bool) error {
	resp, err := f.send(nodeRequest{method: http.MethodGet, path: path, timeout: requestTimeout, readResponse: func(body io.Reader, alive func()) error {
		lines := bufio.NewScanner(body)
		lines.Buffer(nil, eventBytesMax)
		for ; lines.Scan(); alive() {
			if data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: ")); ok {
				var event T
				if err := json.Unmarshal(data, &event); err != nil || !handle(&event) {
					return err
				}
			}
		}
		return errors.New("the event stream ended: the node stopped or is unreachable, or the token is no longer valid")
	}})
	if err == nil && resp.status != http.StatusOK {
		return resp.asError()
	}
	return err
}

// tableWriter prints aligned rows. It escapes control characters, so cells cannot affect the terminal.
type tableWriter struct{ *tabwriter.Writer }

func newTableWriter(w io.Writer) tableWriter {
	return tableWriter{newColumns(w)}
}

// printRow prints a row; without cells, an empty line that starts a new table.
func (c tableWriter) printRow(cells ...string) {
	for i := range cells {
		cells[i] = view.Printable(cells[i])
	}
	fmt.Fprintln(c, strings.Join(cells, "\t"))
}

// printField prints a name and its value, unless the value is empty.
func (c tableWriter) printField(name, value string) {
	if value != "" {
		c.printRow(name, value)
	}
}

// joinNonEmpty joins the non-empty parts with separator.
func joinNonEmpty(separator string, parts ...string) (text string) {
	for _, part := range parts {
		if text != "" && part != "" {
			text += separator
		}
		text += part
	}
	return text
}

// shorten truncates text to at most n characters.
func shorten(text string, n int) string {
	if runes := []rune(text); len(runes) > n {
		return string(runes[:n-1]) + "…"
	}
	return text
}

// newColumns returns a writer that aligns cells which tabs separate.
func newColumns(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 0, 2, ' ', 0) }
