package cache

import (
	"strings"
	"testing"

	"edgecdn/route"
)

// The origin gets its own tag back for each that the edge makes of it, and no other.
func FuzzOriginTags(f *testing.F) {
	for _, tag := range []string{`"1"`, `""`, `"a-edge-b"`, `"a-edge-br"`, `W/"1"`, `"-edge-"`, `"-edge"`} {
		f.Add(tag)
	}
	f.Fuzz(func(t *testing.T, tag string) {
		if !validETag(tag) {
			return
		}
		p := &response{etag: tag}
		for _, coding := range append([]string{""}, route.Codings[:]...) {
			own := (&answer{status: 200, coding: coding}).tagOf(new(Request), p)
			if strings.HasPrefix(tag, "W/") {
				if own != tag {
					t.Errorf("the weak %s becomes %s", tag, own)
				}
				continue
			}
			if !validETag(own) || own == tag {
				t.Errorf("%s in %q has the tag %s", tag, coding, own)
			}
			if got, ok := matchTag(own, tag, true); !ok || got != own {
				t.Errorf("%s does not match %s", own, tag)
			}
			if got := originTags(`"0", ` + own + `, W/"2"`); got != originTags(`"0", `+tag+`, W/"2"`) && got != `"0", `+tag+`, W/"2"` {
				t.Errorf("%s comes back as %s", tag, got)
			}
		}
	})
}

func TestCodedFiles(t *testing.T) {
	for _, tt := range []struct {
		target, contentType, disposition string
		want                             bool
	}{
		{"/files.tar.gz", "application/x-tar", "", true},
		{"/files.TGZ?v=1", "", "", true},
		{"/dump.sql.zst", "application/octet-stream", "", true},
		{"/download?id=1", "application/x-gzip", "", true},
		{"/download?id=1", "application/octet-stream", `attachment; filename="dump.sql.gz"`, true},
		{"/download/", "application/octet-stream", `attachment; filename*=UTF-8''%C3%BC.tar.gz`, true},
		{"/export.gz", "text/csv", `attachment; filename=report.csv`, false},
		{"/files.tar", "application/x-tar", "", false},
		{"/", "text/html; charset=utf-8", "", false},
		{"/app.js", "text/javascript", "inline", false},
		{"/page?file=a.gz", "text/html", "", false},
	} {
		p := &response{fields: pack([]Field{{"content-disposition", tt.disposition}, {"content-type", tt.contentType}})}
		if got := isCodedFile(&Request{Target: tt.target}, p); got != tt.want {
			t.Errorf("%+v: %v", tt, got)
		}
	}
}
