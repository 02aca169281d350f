package policy_test

import (
	"testing"

	"edgecdn/cache/policy"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestPreconditions(t *testing.T) {
	const both = `etag: "a"|last-modified: @-1|date: @0`
	const earliest = "Sat, 01 Jan 0000 00:00:00 GMT" // before the zero time.Time
	for _, c := range []struct {
		request, response string
		status            int
		met               bool
	}{
		{"", both, 200, true},
		{`if-none-match: W/"a"|if-none-match: "b"`, both, 304, true},
		{`if-none-match: junk, "", "a"`, both, 304, true},
		{`if-none-match: "b"|if-modified-since: @0`, both, 200, true},
		{"if-modified-since: @-1", both, 304, true},
		{"if-modified-since: @-2", both, 200, true},
		{"if-modified-since: @0|if-modified-since: @0", both, 200, true},
		{"if-modified-since: @0", "date: @0", 304, true},
		{"if-modified-since: @0", "", 200, true},
		{`if-match: "a"`, both, 200, true},
		{`if-match: W/"a"`, both, 200, false},
		{"if-unmodified-since: @-1", both, 200, true},
		{"if-unmodified-since: @-2", both, 200, false},
		{"if-unmodified-since: never", both, 200, true},
		{`range: bytes=1-|if-range: "a"`, both, 206, true},
		{`range: bytes=1-|if-range: "b"`, both, 200, true},
		{`range: bytes=1-|if-range: W/"a"`, `etag: W/"a"`, 200, true},
		{"range: bytes=1-|if-range: @-1", both, 206, true},
		{"range: bytes=1-|if-range: @0", both, 200, true},
		{"range: bytes=1-|if-range: @0", "last-modified: @0|date: @0", 200, true},
		{"range: bytes=1-|if-range: " + earliest, "last-modified: " + earliest, 200, true}, // weak without a Date
		{"range: bytes=1-|range: bytes=2-", both, 200, true},
	} {
		q, p := conditions(c.request), stored(c.response)
		check(t, q.Select("GET", p, 10).Status, c.status, "status for %q and %q", c.request, c.response)
		check(t, q.MetBy(p), c.met, "%q is met by %q", c.request, c.response)
		missing := received(plain, 404, c.response).Response(plain)
		check(t, q.Select("GET", missing, 10).Status, 404, "status for %q and a 404", c.request)
		check(t, q.MetBy(missing), true, "%q is met by a 404", c.request)
	}
	check(t, conditions("connection: x-a|connection: close").Connection, true, "Connection lists a header")
}

func TestValidatorsOfAnUpdate(t *testing.T) {
	const strong, weak, dated = `etag: "a"|`, `etag: W/"a"|`, "last-modified: @-1|date: @0|"
	for _, c := range []struct {
		old, update    string
		confirms, same bool
	}{
		{strong + dated, "", true, false},
		{strong, strong, true, true},
		{strong, weak, true, false},
		{weak, strong, true, false},
		{weak, `etag: "b"`, false, false},
		{strong + dated, `etag: "b"|` + dated, false, false},
		{strong, `etag: W/"b"`, false, false},
		{strong, dated, true, false},
		{dated, dated, true, true},
		{dated, "last-modified: @-2", false, false},
		{dated, "last-modified: never", false, false},
		{"date: @0", strong + "last-modified: Thu, 01 Jan 1970 00:00:00 GMT", false, false},
		{dated, strong, false, false},
		{dated, weak, true, false},
		{dated, strong + dated, true, false},
		{"last-modified: @0|date: @0", strong + "last-modified: @0", false, false},
	} {
		check(t, policy.NotModifiedMatches(header(c.update), stored(c.old)), c.confirms, "304 with %q confirms %q", c.update, c.old)
		check(t, policy.SameValidators(header(c.update), stored(c.old)), c.same, "%q has the validators of %q", c.update, c.old)
	}
	checkHeader(t, stored(strong+dated).Validators(), `if-none-match: "a"|if-modified-since: @-1`, "both validators")
	checkHeader(t, stored("etag: a|last-modified: never").Validators(), "", "invalid validators")
	for text, want := range map[string]bool{strong: true, `etag: "!"`: true, weak: false, "": false, `etag: a"`: false} {
		check(t, received(plain, 200, text).HasStrongETag(), want, "%q is a strong ETag", text)
	}
}

func TestUpdateRenewsOnlyWhatMayBeStored(t *testing.T) {
	const old = `cc: max-age=5|cache-tag: a|content-encoding: gzip|etag: "a"`
	r, marker := request(plain, ""), policy.MergeVaryMarker(nil, []string{"accept"})
	for update, want := range map[string]string{
		`content-encoding: br|etag: W/"a"|content-length: 0`: old,
		"cc: max-age=9|cache-tag: b,a":                       `cc: max-age=9|cache-tag: b,a|content-encoding: gzip|etag: "a"`,
		"vary: accept":                                       old + "|vary: accept",
		"vary: cookie":                                       "", "cc: private": "", "set-cookie: a": "", "cache-tag: b": "",
	} {
		var got []message.Field
		if p := stored(old).Updated(r, *received(plain, 304, update), marker); p != nil {
			got = p.Fields()
		}
		checkHeader(t, got, want, update)
	}
	check(t, stored(old).Updated(r, *received(plain, 304, "vary: accept"), nil), nil, "a new Vary without a marker")
	member := received(plain, 304, "cc: max-age=0")
	member.Anonymous = false
	if p := stored(old).Updated(r, *member, nil); p == nil || !p.IsUnverified() {
		t.Errorf("an update for a request with cookies gives %v, want a personal response", p)
	}
}

func TestUpdateKeepsSlicesOfTheSameVersion(t *testing.T) {
	rt := &route.Route{MaxBytes: 10}
	old := received(rt, 200, `date: @0|etag: W/"a"|last-modified: @-9`).Manifest(rt, 100)
	if p := old.Updated(request(rt, ""), *received(rt, 304, "date: @1"), nil); p == nil || !p.Sliced() || p.Size() != 100 || p.Salt() != old.Salt() {
		t.Errorf("got %+v, want the same slices", p)
	}
	check(t, old.Updated(request(rt, ""), *received(rt, 304, "last-modified: @-8"), nil), nil, "update of another version")
	check(t, old.IsResponse(), true, "a manifest is a response")
	check(t, old.PartHeader().IsResponse(), false, "a slice is a response")
}

func TestVersionNeedsAStrongValidator(t *testing.T) {
	for text, want := range map[string]string{
		`etag: "a"|last-modified: @-1|date: @0`:              `if-match: "a"`,
		`etag: W/"a"|last-modified: @-1|date: @0`:            "if-unmodified-since: @-1",
		"last-modified: @-1|date: @0|content-encoding: gzip": "",
		"last-modified: @0|date: @0":                         "",
		"last-modified: @-1":                                 "",
		"date: @0":                                           "",
	} {
		v := policy.VersionOf(header(text))
		if check(t, v.Known(), want != "", "%q has a version", text); want != "" {
			check(t, v.Precondition(), header(want)[0], "precondition for %q", text)
			check(t, v.IfRange(), header(want)[0].Value, "If-Range for %q", text)
		}
	}
}
