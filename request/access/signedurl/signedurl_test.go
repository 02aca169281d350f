package signedurl

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"net/url"
	"strings"
	"testing"
	"time"
)

func get(target string) *Request {
	return &Request{Method: "GET", Scheme: "http", Host: "a.test", Target: target}
}

// No change to a URL makes its signature valid for another path, w parameter or expiry.
func FuzzSignedURL(f *testing.F) {
	s, err := Load(&Config{Secrets: []string{"k"}, Hash: "md5", Text: "{secret} {query.w} {path}{expires}"})
	if err != nil {
		f.Fatal(err)
	}
	sum, now := md5.Sum([]byte("k 9 /a+11700000000")), time.Unix(1700000000, 0)
	standard := base64.StdEncoding.EncodeToString(sum[:])
	for _, sig := range []string{hex.EncodeToString(sum[:]), standard, url.QueryEscape(standard), base64.RawURLEncoding.EncodeToString(sum[:])} {
		link := "/a+1?w=9&expires=1700000000&sig=" + sig
		if got, err := s.Verify(get(link), now); got != "/a+1?w=9" {
			f.Errorf("%s: %q, %v", link, got, err)
		}
		if _, err := s.Verify(get(link), now.Add(time.Second)); err != ErrExpired {
			f.Errorf("%s a second late: %v", link, err)
		}
		for _, seed := range []string{link, link + "&w=1", link + "&%77=1", link + "&a;w=1", "/a+?w=9&expires=11700000000&sig=" + sig, "/b?sig=", "/b"} {
			f.Add(seed)
		}
	}
	f.Fuzz(func(t *testing.T, link string) {
		target, err := s.Verify(get(link), now)
		if err != nil {
			return
		}
		path, query, _ := strings.Cut(target, "?")
		path, _ = url.PathUnescape(path)
		if values, _ := url.ParseQuery(strings.ReplaceAll(query, ";", "&")); path != "/a+1" || strings.Join(values["w"], ",") != "9" {
			t.Errorf("%q is accepted", link)
		}
	})
}
