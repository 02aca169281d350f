package cache

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// This file implements the parts of RFC 9110 that the test origins need, independently of package
// policy.

// matchAny reports whether a list of ETags has tag.
func matchAny(list, tag string, strong bool) bool {
	for one := range strings.SplitSeq(list, ",") {
		one = strings.TrimSpace(one)
		weak := strings.HasPrefix(one, "W/") || strings.HasPrefix(tag, "W/")
		if one == "*" || tag != "" && !(strong && weak) && strings.TrimPrefix(one, "W/") == strings.TrimPrefix(tag, "W/") {
			return true
		}
	}
	return false
}

const (
	rangeNone = iota
	rangeOne
	rangeUnsatisfiable
)

var singleRangePattern = regexp.MustCompile(`^bytes=(\d*)-(\d*)$`)

func parseRange(value string, size int64) (off, n int64, verdict int) {
	m := singleRangePattern.FindStringSubmatch(value)
	if m == nil {
		return 0, 0, rangeNone
	}
	first, _ := strconv.ParseInt(m[1], 10, 64)
	last, _ := strconv.ParseInt(m[2], 10, 64)
	if m[1] == "" {
		first = max(0, size-last)
	}
	if m[1] == "" || m[2] == "" || last >= size {
		last = size - 1
	}
	if first > last {
		return 0, 0, rangeUnsatisfiable
	}
	return first, last - first + 1, rangeOne
}

func contentRange(off, n, size int64) string {
	return fmt.Sprintf("bytes %d-%d/%d", off, off+n-1, size)
}

// freshResponse returns a stored 200, by default with a TTL of a year.
func freshResponse(fields []message.Field) *policy.Response {
	rt := new(route.Route)
	if _, ok := message.Get(fields, "cache-control"); !ok {
		fields = append(fields, message.Field{"cache-control", "max-age=31536000"})
	}
	received := policy.Receive(rt, 200, fields, time.Now(), time.Now())
	received.Anonymous = true
	return received.Response(rt)
}

// hitCoding returns the Content-Encoding of the hit for r.
func hitCoding(c *Cache, r *message.Request) string {
	hit, _ := c.Lookup(r)
	defer hit.Release()
	coding, _ := message.Get(hit.AppendFields(nil), "content-encoding")
	return coding
}
