package policy_test

import (
	"fmt"
	"strings"
	"testing"

	"edgecdn/request/message"

	"edgecdn/cache/policy"
)

func TestSelectedHeader(t *testing.T) {
	const all = `content-type: a/b|etag: "a"|last-modified: @0|`
	p := stored(all + "surrogate-control: max-age=5")
	for _, c := range []struct {
		method, request string
		size            int64
		status          int
		want            string
	}{
		{"GET", "", 10, 200, all + "content-length: 10"},
		{"GET", `if-none-match: "a"|range: bytes=1-2,4-5`, 10, 304, `etag: "a"`},
		{"GET", "range: bytes=2-4", 10, 206, all + "content-length: 3|content-range: bytes 2-4/10"},
		{"GET", "range: bytes=20-,,-1", 10, 206, all + "content-length: 1|content-range: bytes 9-9/10"},
		{"GET", "range: bytes=0-,", 10, 206, all + "content-length: 10|content-range: bytes 0-9/10"},
		{"GET", "range: bytes=,0-", 10, 206, all + "content-length: 10|content-range: bytes 0-9/10"},
		{"GET", "range: bytes=0-", 0, 416, all + "content-length: 0"},
		{"GET", "range: bytes=0-,1-", 0, 416, all + "content-length: 0"},
		{"GET", "range: bytes=,", 10, 200, all + "content-length: 10"},
		{"GET", "range: bytes=4-5,1-2", 10, 200, all + "content-length: 10"},
		{"GET", "range: bytes=4-6,6-7", 10, 200, all + "content-length: 10"},
		{"GET", `range: bytes=1-2,4-5|if-range: "b"`, 10, 200, all + "content-length: 10"},
		{"GET", "range: bytes=2-4", -1, 200, all},
		{"GET", "range: bytes=1-2,4-5", -1, 200, all},
		{"HEAD", "range: bytes=2-4", 10, 200, all + "content-length: 10"},
		{"HEAD", "range: bytes=1-2,4-5", 10, 200, all + "content-length: 10"},
	} {
		a := conditions(c.request).SelectSequential(c.method, p, c.size)
		check(t, a.Status, c.status, "status for %s %q", c.method, c.request)
		check(t, a.IsAsStored(p), c.status == 200, "%s %q gets the stored response", c.method, c.request)
		checkHeader(t, policy.AppendHeader(nil, request(plain, ""), p, &a), c.want, c.request)
	}
	check(t, conditions("").Select("GET", received(plain, 204, "").Response(plain), -1).Length, 0, "length of a 204")
}

func TestSeveralRangesFormAMultipartBody(t *testing.T) {
	p := stored("content-type: a/b|x: y")
	a := conditions("range: bytes=1-2,3-5").SelectSequential("GET", p, 10)
	if a.Parts == nil {
		t.Fatalf("got %+v, want two parts", a)
	}
	body := ""
	for i, s := range a.Parts.Spans {
		body += a.Parts.Delimiters[i] + "0123456789"[s.Offset:][:s.Length]
	}
	body += a.Parts.Delimiters[2]
	boundary := strings.TrimPrefix(a.Parts.ContentType(), "multipart/byteranges; boundary=")
	const part = "\r\n--B\r\nContent-Type: a/b\r\nContent-Range: bytes "
	check(t, strings.ReplaceAll(body, boundary, "B"), part+"1-2/10\r\n\r\n12"+part+"3-5/10\r\n\r\n345\r\n--B--\r\n", "body")
	want := fmt.Sprintf("x: y|content-type: %s|content-length: %d", a.Parts.ContentType(), len(body))
	checkHeader(t, policy.AppendHeader(nil, request(plain, ""), p, &a), want, "two ranges")
}

func TestRangeOfAGrowingBody(t *testing.T) {
	for value, want := range map[string]string{
		"2-4":            "content-length: 3|content-range: bytes 2-4/*",
		"2-":             "",
		"1-549755813888": "content-range: bytes 1-549755813888/*",
		"0-":             "", "-5": "", "1-2,4-5": "", `2-4|if-range: "b"`: "", "2-4|range: bytes=2-4": "",
	} {
		a, ok := conditions("range: bytes="+value).SelectGrowing("GET", stored(""))
		if check(t, ok, want != "", "%q applies", value); ok {
			checkHeader(t, policy.AppendHeader(nil, request(plain, ""), stored(""), &a), want, value)
		}
	}
}

func TestRangeStarts(t *testing.T) {
	for value, want := range map[string][2]string{
		"bytes=5-9": {"5 true", "5 true"}, "bytes=5-,1-2": {"0 false", "5 true"}, "bytes=-5": {"0 false", "0 true"},
		"bytes=5": {"0 false", "0 false"}, "bytes=-": {"0 false", "0 false"}, "items=5-": {"0 false", "0 false"}, "bytes=+5-": {"0 false", "0 false"},
	} {
		check(t, fmt.Sprint(policy.SingleRangeStart(value)), want[0], "SingleRangeStart(%q)", value)
		check(t, fmt.Sprint(policy.FirstRangeStart(value)), want[1], "FirstRangeStart(%q)", value)
	}
}

func TestRangesOfOriginRequests(t *testing.T) {
	check(t, policy.RangeField(policy.Span{Offset: 5, Length: 3}).Value, "bytes=5-7", "closed range")
	check(t, policy.RangeField(policy.Span{Offset: 5, Length: -1}).Value, "bytes=5-", "open range")
	check(t, policy.IsWholeRange(policy.RangeField(policy.Span{}).Value), false, "an empty span asks for the whole body")
	check(t, policy.IsWholeRange("bytes=0-"), true, "0- is the whole body")
	check(t, policy.IsWholeRange("bytes=0-9"), false, "0-9 is the whole body")
	check(t, fmt.Sprint(policy.ParseContentRange("Bytes 9-9/10")), "{9 1} 10 true", "the last byte")
	for _, value := range []string{"", "items 1-2/9", "bytes 2-1/9", "bytes 1-9/9", "bytes x-2/9", "bytes 0-x/9", "bytes 1-2/*", "bytes 0/9", "bytes 0-0", "bytes "} {
		_, _, ok := policy.ParseContentRange(value)
		check(t, ok, false, "%q is valid", value)
	}
}

func TestErrorPageReplacesOnlyAnErrorStatus(t *testing.T) {
	for status, want := range map[int]int{399: 399, 400: 200} {
		check(t, received(plain, status, "").FullResponse(&message.Request{Route: plain}, 200, 1, false).Status(), want, "stored status of a %d", status)
	}
}

func TestSeveralRangesOfAnUnknownSizeAreIgnored(t *testing.T) {
	check(t, conditions("range: bytes=-1,-2").SelectSequential("GET", stored(""), -1).Status, 200, "status")
}

// Content-Range cannot describe an empty range.
func TestEmptyRangeIsUnsatisfiable(t *testing.T) {
	for value, size := range map[string]int64{"-0": 10, "10-": 10, "-0,10-10": 10, "-1": 0, "0-0": 0} {
		check(t, conditions("range: bytes="+value).SelectParts("GET", stored(""), size).Status, 416, "status for %q of %d bytes", value, size)
	}
}
