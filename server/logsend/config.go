package logsend

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

const destinationsMax = 8

// Destination is a bucket or a collector that receives the access log.
type Destination struct {
	// Origin that receives the log. An origin with `s3` gets the log as objects, and any other origin gets POST
	// requests.
	Origin string `yaml:"origin"`
	// Path and query of the POST requests. Default: /.
	Path string `yaml:"path"`
	// Headers of the POST requests, such as Authorization.
	Headers map[string]string `yaml:"headers"`
}

// ownHeaders frame or identify a delivery, so a destination cannot set them.
var ownHeaders = []string{
	"connection", "content-encoding", "content-length", "expect", "host", "idempotency-key", "keep-alive", "te",
	"trailer", "transfer-encoding", "upgrade",
}

// Validate reports each invalid setting, with its path in the list. It does not check that the origins exist.
func Validate(all []Destination, report func(path, problem string)) {
	if len(all) > destinationsMax {
		report("", fmt.Sprintf("too many destinations (%d): the limit is %d", len(all), destinationsMax))
		return
	}
	for i, d := range all {
		at := fmt.Sprintf("[%d]", i)
		if d.Origin == "" {
			report(at+".origin", "is missing: name a bucket or a collector under origins")
		} else if slices.ContainsFunc(all[:i], func(other Destination) bool { return other.Origin == d.Origin }) {
			report(at+".origin", fmt.Sprintf("%q is listed twice: give each destination its own origin", d.Origin))
		}
		unsendable := strings.ContainsFunc(d.Path, func(c rune) bool { return c <= ' ' || c > '~' || c == '#' })
		if d.Path != "" && (d.Path[0] != '/' || unsendable) {
			report(at+".path", "is not a valid path: begin with a slash, and percent-encode spaces and the like")
		}
		for _, name := range slices.Sorted(maps.Keys(d.Headers)) {
			if problem := headerProblem(name, d.Headers[name]); problem != "" {
				report(at+".headers."+name, problem)
			}
		}
	}
}

func headerProblem(name, value string) string {
	switch {
	case !httpguts.ValidHeaderFieldName(name):
		return "is not a valid header name"
	case slices.Contains(ownHeaders, strings.ToLower(name)):
		return "is set by edge: remove it"
	case !httpguts.ValidHeaderFieldValue(value):
		return "is not a valid header value: remove line breaks and control characters"
	}
	return ""
}
