package main

import (
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/dunglas/httpsfv"

	"edgecdn/view"
)

// fetched is one fetch of `edge get` and what it was seen to do.
type fetched struct {
	mu                                           sync.Mutex // guards what trace notes
	connectStart, connectDone, tlsStart, tlsDone time.Time
	firstByte                                    time.Time
	reused                                       bool
	interim                                      []interim

	start, done time.Time
	response    *http.Response
	size        int64
}

// interim is a 1xx response.
type interim struct {
	code   int
	header http.Header
}

// explained are the fields that a cache reads or writes, in the order they are
// shown, with what they mean where that takes words.
var explained = []struct {
	name    string
	explain func([]string) []string
}{
	{"Cache-Status", explainCacheStatus},
	{"Proxy-Status", explainProxyStatus},
	{"Age", explainAge},
	{"Cache-Control", nil},
	{"Cdn-Cache-Control", nil},
	{"Expires", nil},
	{"Etag", explainETag},
	{"Last-Modified", nil},
	{"Vary", explainVary},
	{"Content-Range", nil},
	{"Alt-Svc", explainAltSvc},
}

// report writes all that is known of the fetch.
func (f *fetched) report(w io.Writer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, in := range f.interim {
		fmt.Fprintf(w, "%d %s\n", in.code, http.StatusText(in.code))
		writeFields(w, in.header)
		fmt.Fprint(w, "   ")
	}
	resp := f.response
	if resp == nil {
		fmt.Fprintln(w, "no response")
		return
	}
	fmt.Fprintf(w, "%s, %s, %s\n", view.Printable(strings.TrimSpace(resp.Status)), resp.Proto, bytesInWords(f.size))
	fmt.Fprintf(w, "   time: %s\n", f.times())
	if resp.StatusCode == http.StatusMisdirectedRequest && resp.Request != nil {
		fmt.Fprint(w, explainMisdirected(resp.Request))
	}
	for _, field := range explained {
		values := resp.Header.Values(field.name)
		if len(values) == 0 {
			continue
		}
		name := field.name
		if name == "Etag" {
			name = "ETag"
		}
		fmt.Fprintf(w, "   %s: %s\n", name, view.Printable(strings.Join(values, ", ")))
		if field.explain != nil {
			for _, line := range field.explain(values) {
				fmt.Fprintf(w, "     %s\n", view.Printable(line))
			}
		}
	}
	if len(resp.Trailer) > 0 {
		fmt.Fprintln(w, "   trailers:")
		writeFields(w, resp.Trailer)
	}
}

func writeFields(w io.Writer, fields http.Header) {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		for _, value := range fields[name] {
			fmt.Fprintf(w, "     %s: %s\n", view.Printable(name), view.Printable(value))
		}
	}
}

// times says where the time went: a connection, its handshake, the wait for the
// header, and all of it.
func (f *fetched) times() string {
	var parts []string
	span := func(what string, from, to time.Time) {
		if !from.IsZero() && !to.IsZero() {
			parts = append(parts, what+" "+milliseconds(to.Sub(from)))
		}
	}
	if f.reused {
		parts = append(parts, "connection reused")
	} else {
		span("connect", f.connectStart, f.connectDone)
		if f.response.ProtoMajor == 3 {
			span("QUIC and TLS", f.tlsStart, f.tlsDone)
		} else {
			span("TLS", f.tlsStart, f.tlsDone)
		}
	}
	span("first byte", f.start, f.firstByte)
	span("total", f.start, f.done)
	return strings.Join(parts, ", ")
}

func milliseconds(d time.Duration) string {
	return strconv.FormatFloat(d.Seconds()*1000, 'f', 1, 64) + " ms"
}

func bytesInWords(n int64) string {
	switch {
	case n < 1000:
		return strconv.FormatInt(n, 10) + " bytes"
	case n < 1_000_000:
		return strconv.FormatFloat(float64(n)/1e3, 'f', 1, 64) + " kB"
	}
	return strconv.FormatFloat(float64(n)/1e6, 'f', 1, 64) + " MB"
}

// forwards says in words why a cache forwarded a request (RFC 9211 2.2).
var forwards = map[string]string{
	"bypass":    "is configured to bypass this request and contacted the origin",
	"method":    "does not cache this method and contacted the origin",
	"uri-miss":  "had no cached response for this URL and contacted the origin",
	"vary-miss": "had no cached variant for these request headers (Vary) and contacted the origin",
	"miss":      "had no matching cached response and contacted the origin",
	"request":   "had a fresh response, but the request required one from the origin",
	"stale":     "had a stale response and contacted the origin",
	"partial":   "had only part of the response and contacted the origin for the rest",
}

// explainMisdirected says how to ask a server for a name that it serves.
func explainMisdirected(r *http.Request) string {
	host := r.Host
	if host == "" {
		host = r.URL.Host
	}
	at, port, _ := net.SplitHostPort(hostPort(r.URL)) // made with a port
	return fmt.Sprintf("   This server does not serve %s. Request a configured host name at this address:\n     edge get --resolve NAME:%s:%s %s://NAME:%s/\n", host, port, at, r.URL.Scheme, port)
}

// explainProxyStatus says what went wrong on the way to the origin (RFC 9209).
func explainProxyStatus(values []string) []string {
	list, err := httpsfv.UnmarshalList(values)
	if err != nil {
		return []string{"invalid Proxy-Status (RFC 9209): " + err.Error()}
	}
	var lines []string
	for _, member := range list {
		item, ok := member.(httpsfv.Item)
		if !ok {
			continue
		}
		said := fmt.Sprintf("%v generated this response", item.Value)
		if kind, ok := item.Params.Get("error"); ok {
			said += ": " + strings.ReplaceAll(fmt.Sprint(kind), "_", " ")
		}
		if status, ok := item.Params.Get("received-status"); ok {
			said += fmt.Sprintf("; the upstream server returned %v", status)
		}
		if details, ok := item.Params.Get("details"); ok {
			said += fmt.Sprintf(" (%v)", details)
		}
		lines = append(lines, said)
	}
	return lines
}

// explainCacheStatus gives a line for each cache on the way, the one nearest to
// the origin first (RFC 9211 2).
func explainCacheStatus(values []string) []string {
	list, err := httpsfv.UnmarshalList(values)
	if err != nil {
		return []string{"invalid Cache-Status (RFC 9211): " + err.Error()}
	}
	var lines []string
	previous, past := "another node", 0
	for i, member := range list {
		item, ok := member.(httpsfv.Item)
		if !ok {
			lines = append(lines, "invalid entry: expected a cache name, found a list")
			continue
		}
		lines = append(lines, fmt.Sprintf("%v %s", item.Value, explainCache(item.Params, previous)))
		previous = fmt.Sprint(item.Value)
		if hit, _ := item.Params.Get("hit"); hit == true {
			past = i // the members before a hit were stored with the response
		}
	}
	for i := range past {
		lines[i] = "earlier: " + lines[i]
	}
	return lines
}

// explainCache explains one member. previous names the one before it, nearer to the origin.
func explainCache(params *httpsfv.Params, previous string) string {
	var said []string
	say := func(text string) { said = append(said, text) }
	get := func(name string) any { value, _ := params.Get(name); return value }
	asked, fromPeer := "the origin", get("detail") == httpsfv.Token("peer")
	if fromPeer {
		asked = "the owner " + previous
	}

	if get("hit") == true {
		say("served it from the cache")
	}
	if reason := get("fwd"); reason != nil {
		words, known := forwards[fmt.Sprint(reason)]
		if !known {
			words = fmt.Sprintf("contacted the origin (%v)", reason)
		}
		say(strings.Replace(words, "the origin", asked, 1))
	}
	if status, ok := get("fwd-status").(int64); ok {
		if status == http.StatusNotModified {
			say(asked + " revalidated the cached response (304)")
		} else {
			say(fmt.Sprintf("%s returned %d", asked, status))
		}
	}
	if get("collapsed") == true {
		say("shared a fetch that was already in flight")
	}
	if get("stored") == true {
		say("cached the response")
	}
	if ttl, ok := get("ttl").(int64); ok {
		switch {
		case ttl > 0:
			say("fresh for another " + secondsInWords(ttl))
		case ttl == 0:
			say("expires now")
		default:
			say("stale for " + secondsInWords(-ttl))
		}
	}
	if key := get("key"); key != nil {
		say(fmt.Sprintf("cache key %q", key))
	}
	if detail := get("detail"); detail != nil && !fromPeer {
		say(fmt.Sprintf("detail: %v", detail))
	}
	if len(said) == 0 {
		return "gave no details"
	}
	return strings.Join(said, "; ")
}

func explainAge(values []string) []string {
	seconds, err := strconv.ParseInt(values[0], 10, 64)
	if err != nil || seconds < 0 || len(values) > 1 {
		return []string{"not a number of seconds"}
	}
	return []string{"fetched from or revalidated with the origin " + secondsInWords(seconds) + " ago"}
}

func explainETag(values []string) []string {
	if strings.HasPrefix(values[0], "W/") {
		return []string{"weak validator: send it in If-None-Match to get 304 if the content is equivalent"}
	}
	return []string{"validator: send it in If-None-Match to get 304 if the content is unchanged"}
}

func explainVary(values []string) []string {
	text := strings.Join(values, ", ")
	if strings.Contains(text, "*") {
		return []string{"varies by more than request headers, so caches cannot reuse it"}
	}
	return []string{"cached separately for each value of these request headers: " + text}
}

// explainAltSvc reads Alt-Svc (RFC 7838 3) well enough to say where HTTP/3 is.
func explainAltSvc(values []string) []string {
	var lines []string
	for entry := range strings.SplitSeq(strings.Join(values, ","), ",") {
		alternative, params, _ := strings.Cut(strings.TrimSpace(entry), ";")
		protocol, authority, ok := strings.Cut(alternative, "=")
		if !ok {
			continue
		}
		where := strings.Trim(authority, `"`)
		if port, same := strings.CutPrefix(where, ":"); same {
			where = "this host, port " + port
		}
		line := protocol + " is also available at " + where
		if protocol == "h3" {
			line = "HTTP/3 is also available at " + where
		}
		for param := range strings.SplitSeq(params, ";") {
			if age, ok := strings.CutPrefix(strings.TrimSpace(param), "ma="); ok {
				if seconds, err := strconv.ParseInt(age, 10, 64); err == nil {
					line += "; valid for " + secondsInWords(seconds)
				}
			}
		}
		lines = append(lines, line)
	}
	return lines
}

// secondsInWords rounds down to a unit of which there are at least two.
func secondsInWords(n int64) string {
	for _, unit := range []struct {
		seconds int64
		name    string
	}{{86400, "days"}, {3600, "hours"}, {60, "minutes"}} {
		if n >= 2*unit.seconds {
			return strconv.FormatInt(n/unit.seconds, 10) + " " + unit.name
		}
	}
	return strconv.FormatInt(n, 10) + " s"
}
