package proxy

// files_only.go withholds pages and data from a request that only its file extension has let in. An application may
// answer /account.css with the account's page, which needs a password.

import (
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

const withheldText = "this path is public only as a static file, but the origin responded with HTML or JSON\n"

// mayBePage reports whether a header is the Content-Type of HTML or JSON, or one that hides the type of its parts.
func mayBePage(f message.Field) bool {
	if f.Name != "content-type" {
		return false
	}
	mediaType, _, _ := strings.Cut(strings.ToLower(f.Value), ";")
	isData := strings.Contains(mediaType, "json") && !strings.HasPrefix(mediaType, "model/") // as model/gltf+json
	return isData || strings.Contains(mediaType, "html") || strings.Contains(mediaType, "multipart/byteranges")
}

// withholdPage replaces the body of HTML or JSON. A success becomes a 401 if a password would help, or else a 403. A
// redirect or an error keeps its status and its meaning, so that a missing file stays a 404.
func withholdPage(resp *http.Response, fields []message.Field, password *route.Passwords) (*http.Response, []message.Field) {
	if resp.StatusCode == http.StatusNotModified || !slices.ContainsFunc(fields, mayBePage) {
		return resp, fields
	}
	status := resp.StatusCode
	var kept []message.Field
	if status < http.StatusMultipleChoices {
		status = http.StatusForbidden
		kept = []message.Field{{"cache-control", "no-store"}}
		if password != nil {
			status = http.StatusUnauthorized
			kept = append(kept, message.Field{"www-authenticate", password.Challenge})
		}
	} else {
		kept = slices.DeleteFunc(slices.Clone(fields), describesBody)
	}
	kept = append(kept,
		message.Field{"content-length", strconv.Itoa(len(withheldText))},
		message.Field{"content-type", "text/plain; charset=utf-8"})
	replacement := &http.Response{
		StatusCode: status, Proto: resp.Proto, ProtoMajor: resp.ProtoMajor, ProtoMinor: resp.ProtoMinor,
		ContentLength: int64(len(withheldText)), Body: io.NopCloser(strings.NewReader(withheldText)),
	}
	_ = resp.Body.Close() // nobody may read it
	return replacement, kept
}
