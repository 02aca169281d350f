package rules

// _headers consists of blocks: a line with a path, then one line per header.

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"edgecdn/internal/textfile"
	"edgecdn/request/route"
)

type headerBlock struct {
	source source
	lines  []headerLine
}

type headerLine struct {
	name, value string
	remove      bool
}

var (
	// basicAuthPattern also matches the header after a path or in quotes, where it is misplaced but
	// clearly intended.
	basicAuthPattern = regexp.MustCompile(`(?i)^basic-auth([^\w-]|$)|[\s\pZ"']basic-auth["']?\s*[:=]`)
	// reservedHeaders lists headers that a site cannot set, beyond those that the configuration cannot
	// change.
	reservedHeaders = []string{"Accept-Ranges", "Date", "Edge-Control", "Etag", "Last-Modified", "Location", "Surrogate-Control", "X-Accel-Expires"}
	// singleValuedHeaders lists headers whose values would be invalid or contradictory if joined across
	// blocks.
	singleValuedHeaders = []string{
		"Access-Control-Allow-Credentials", "Access-Control-Allow-Origin", "Access-Control-Max-Age", "Cache-Control",
		"Content-Disposition", "Content-Encoding", "Content-Language", "Content-Location", "Content-Type",
		"Cross-Origin-Embedder-Policy", "Cross-Origin-Embedder-Policy-Report-Only", "Cross-Origin-Opener-Policy",
		"Cross-Origin-Opener-Policy-Report-Only", "Cross-Origin-Resource-Policy", "Expires", "Origin-Agent-Cluster",
		"Referrer-Policy", "Refresh", "Retry-After", "Service-Worker-Allowed", "Sourcemap", "Strict-Transport-Security",
		"Use-As-Dictionary", "X-Content-Type-Options", "X-Dns-Prefetch-Control", "X-Frame-Options",
		"X-Permitted-Cross-Domain-Policies", "X-Xss-Protection",
	}
)

func (s *Set) parseHeaders(text string) error {
	var block *headerBlock
	size := headerSize{bytesByExactPath: map[string]int{}}
	for i, line := range strings.Split(text, "\n") {
		var unsupported, fatal error
		switch line = textfile.Trim(line); {
		case line == "" || line[0] == '#': // a later "#" may be part of a value
		case basicAuthPattern.MatchString(line):
			return unsupportedAccessControlError(HeadersFile, i+1, "Basic-Auth")
		case isPathLine(line):
			if block, unsupported = newHeaderBlock(line); unsupported == nil {
				fatal = s.headers.add(block.source, block)
			}
		case block == nil:
			unsupported = errors.New("there is no supported path above this header")
		default:
			if unsupported = block.add(line); unsupported == nil {
				fatal = size.add(&block.source, len(line))
				s.headers.memoryBytes += itemBytes + len(line)
			}
		}
		if fatal != nil {
			return textfile.ErrorAt(HeadersFile, i+1, fatal)
		} else if unsupported != nil {
			s.add(HeadersFile, i+1, unsupported)
		}
	}
	return nil
}

// isPathLine reports whether line starts a block. It accepts malformed paths, so that their headers are
// not added to the previous block.
func isPathLine(line string) bool {
	name, _, colon := strings.Cut(line, ":")
	return line[0] != '!' && (strings.ContainsAny(name, "/*") || absoluteURL.MatchString(line) || !colon && len(strings.Fields(line)) == 1)
}

func newHeaderBlock(line string) (*headerBlock, error) {
	words := strings.Fields(line)
	if len(words) > 1 && words[1][0] != '#' {
		return nil, errors.New("a path must be alone on its line: write a space as %20")
	}
	from, err := parseSource(words[0])
	if err != nil {
		return nil, err
	}
	return &headerBlock{source: from}, nil
}

func (b *headerBlock) add(line string) error {
	line, remove := strings.CutPrefix(line, "!")
	name, value, colon := strings.Cut(line, ":")
	name, value = http.CanonicalHeaderKey(textfile.Trim(name)), textfile.Trim(value)
	switch err := route.CheckResponseHeader(name, value); {
	case colon == remove:
		return errors.New(`expected "Name: value" or "! Name"`)
	case err != nil:
		return err
	case slices.Contains(reservedHeaders, name) || strings.HasSuffix(name, "-Cache-Control"):
		return fmt.Errorf("%.80s cannot be set by a site", name)
	case b.source.hasPlaceholderIn(value):
		return errors.New("placeholders in header values are not supported")
	}
	b.lines = append(b.lines, headerLine{name, value, remove})
	return nil
}

// headerSize is an upper estimate of the bytes that the file adds to one response.
type headerSize struct {
	bytesByExactPath                map[string]int
	largestExactBytes, patternBytes int
}

func (h *headerSize) add(from *source, n int) error {
	if from.pattern != nil {
		h.patternBytes += n
	} else {
		h.bytesByExactPath[from.exactPath] += n
		h.largestExactBytes = max(h.largestExactBytes, h.bytesByExactPath[from.exactPath])
	}
	if h.patternBytes+h.largestExactBytes > headerBytesMax {
		return fmt.Errorf("the headers of all patterns and one exact path exceed %d KiB", headerBytesMax>>10)
	}
	return nil
}

// Headers returns the headers of all blocks that match u. Repeated headers are joined, except that the
// last block wins for single-valued ones. The caller owns the result.
func (s *Set) Headers(u URL) http.Header {
	h := http.Header{}
	for _, e := range s.headers.matching(u) {
		for _, line := range e.action.lines {
			if slices.Contains(singleValuedHeaders, line.name) {
				delete(h, line.name)
			}
		}
		for _, line := range e.action.lines {
			if line.remove {
				delete(h, line.name)
			} else if !slices.Contains(h[line.name], line.value) {
				h[line.name] = append(h[line.name], line.value)
			}
		}
	}
	for name, values := range h {
		if name == "Content-Type" {
			h[name] = values[len(values)-1:]
		} else if name != "Set-Cookie" {
			h[name] = []string{strings.Join(values, ", ")}
		}
	}
	return h
}
