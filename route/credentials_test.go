package route

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"net/url"
	"strings"
	"testing"
	"time"
)

// No spelling of a URL makes one signature valid for another file, width or time.
func FuzzSignedURL(f *testing.F) {
	s, err := loadSignature(&Signed{Secrets: []string{"k"}, Hash: "md5", Text: "{secret} {query.w} {path}{expires}"})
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

func TestUnsafePoliciesAreRefused(t *testing.T) {
	secrets := []string{"k"}
	for want, p := range map[string]Policy{
		"users: is empty":         {Access: Access{Users: map[string]string{}}},
		"htpasswd -nB":            {Access: Access{Users: map[string]string{"a": "plain"}}},
		"no such file":            {Access: Access{UsersFile: "missing"}},
		"protects nothing":        {Access: Access{Realm: "Staff"}},
		"ask.origin: is missing":  {Access: Access{Ask: &Ask{}}},
		"cannot be copied":        {Access: Access{Ask: &Ask{Origin: "a", Copy: []string{"Content-Length"}}}},
		"secret_file: is missing": {Access: Access{Signed: &Signed{}}},
		"none of them empty":      {Access: Access{Signed: &Signed{Secrets: []string{""}}}},
		"has no {secret}":         {Access: Access{Signed: &Signed{Secrets: secrets, Hash: "md5"}}},
		"has no {expires}":        {Access: Access{Signed: &Signed{Secrets: secrets, Text: "{path}", Expires: "query.e"}}},
		"unknown placeholder":     {Access: Access{Signed: &Signed{Secrets: secrets, Text: "{uri}"}}},
		"signs no part":           {Access: Access{Signed: &Signed{Secrets: secrets, Text: "$secure_link_expires$uri {secret}"}}},
		"each once":               {Fallback: Fallback{Origins: []string{"a", "b", "a"}}},
		"200 is not an error":     {Fallback: Fallback{Statuses: []int{200}}},
		`"3xx" is not an error`:   {Fallback: Fallback{Pages: map[string]string{"3xx": "a"}}},
	} {
		p.Origin = "web"
		if _, err := NewTable([]Host{{Names: []string{"*"}, Policy: p}}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func TestRewriteCannotLeaveItsPrefix(t *testing.T) {
	host := simpleHost("web", "*")
	host.Rules = []Rule{{When: path1("/img/*.jpg"), Policy: Policy{Rewrite: &Rewrite{To: "/public/{1}/full"}}}}
	r, _ := newTable(t, host).Match("a", "/")
	for target, want := range map[string]error{"/img/...jpg": ErrAmbiguous, "/img/%2e%2E.jpg": ErrAmbiguous, "/img/a...jpg?..": nil} {
		if _, err := r.Apply(get(target)); err != want {
			t.Errorf("%s: %v", target, err)
		}
	}
}
