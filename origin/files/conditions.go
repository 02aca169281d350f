package files

// conditions.go evaluates the preconditions and the Range header of a request for a file (RFC 9110 13,
// 14).

import (
	"io"
	"net/http"
	"strings"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/internal/byteranges"
)

// evaluateConditions returns the response status, and the parts of the file to send.
func evaluateConditions(r *http.Request, tag, contentType string, modified time.Time, size int64) policy.Selection {
	h := r.Header
	since := func(name string) (time.Time, bool) {
		values := h[name]
		if len(values) != 1 {
			return time.Time{}, false
		}
		t, err := http.ParseTime(values[0])
		return t, err == nil
	}
	// In the order of RFC 9110 13.2.2.
	if tags, ok := h["If-Match"]; ok {
		if !etagListContains(tags, tag, true) {
			return policy.Selection{Status: http.StatusPreconditionFailed}
		}
	} else if t, ok := since("If-Unmodified-Since"); ok && modified.After(t) {
		return policy.Selection{Status: http.StatusPreconditionFailed}
	}
	if tags, ok := h["If-None-Match"]; ok {
		if etagListContains(tags, tag, false) {
			return policy.Selection{Status: http.StatusNotModified}
		}
	} else if t, ok := since("If-Modified-Since"); ok && !modified.After(t) {
		return policy.Selection{Status: http.StatusNotModified}
	}
	ranges := h["Range"]
	if r.Method != http.MethodGet || len(ranges) != 1 || !ifRangeMatches(h["If-Range"], tag, modified) {
		return wholeFile(http.StatusOK, size)
	}
	return policy.SelectRanges(ranges[0], contentType, size)
}

func wholeFile(status int, size int64) policy.Selection {
	return policy.Selection{Status: status, Length: size, Size: size}
}

// openSelection returns the body for a selection, given a function that opens a range of the file.
func openSelection(selection policy.Selection, open func(off, n int64) (io.ReadCloser, error)) (io.ReadCloser, error) {
	if selection.Parts == nil {
		return open(selection.Offset, selection.Length)
	}
	return byteranges.Open(selection.Parts.Delimiters, func(i int) (io.ReadCloser, error) {
		return open(selection.Parts.Spans[i].Offset, selection.Parts.Spans[i].Length)
	})
}

// etagListContains reports whether an ETag list contains tag, by strong or weak comparison. Unlike the
// matching in package policy, it does not accept the ETags that the cache derives for its compressed
// copies.
func etagListContains(lines []string, tag string, strong bool) bool {
	opaque, weak := strings.CutPrefix(tag, "W/")
	for _, line := range lines {
		if strings.TrimSpace(line) == "*" {
			return true
		}
		for member := range strings.SplitSeq(line, ",") { // our tags have no comma
			other, otherWeak := strings.CutPrefix(strings.TrimSpace(member), "W/")
			if other == opaque && !(strong && (weak || otherWeak)) {
				return true
			}
		}
	}
	return false
}

// ifRangeMatches reports whether If-Range is absent or matches the file (RFC 9110 13.1.5).
func ifRangeMatches(lines []string, tag string, modified time.Time) bool {
	switch {
	case len(lines) == 0:
		return true
	case len(lines) > 1:
		return false
	}
	if value := strings.TrimSpace(lines[0]); strings.Contains(value, `"`) {
		return value == tag && !strings.HasPrefix(tag, "W/")
	}
	t, err := http.ParseTime(lines[0])
	return err == nil && t.Equal(modified) && !strings.HasPrefix(tag, "W/")
}
