package signedurl

import (
	"crypto/md5"
	"errors"
	"fmt"
	"testing"
	"time"
)

func TestSignedLinkSurvivesARotation(t *testing.T) {
	old, err := Load(&Config{Secrets: []string{"old"}})
	both, err2 := Load(&Config{Secrets: []string{"new", "old"}})
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	now := time.Unix(1700000000, 0)
	for _, target := range []string{"/a", "/a?b=1&=2"} {
		link, err := old.Sign(*get(target), now)
		if got, _ := both.Verify(get(link), now); got != target {
			t.Errorf("%s (%v) opens %q, want %s", link, err, got, target)
		}
		for _, changed := range []string{"/b" + link, link + "&sig=0", link + "&expires=1800000000"} {
			if _, err := both.Verify(get(changed), now); err != ErrSignature {
				t.Errorf("%s: got %v, want %v", changed, err, ErrSignature)
			}
		}
		if twice, err := old.Sign(*get(link), now); err == nil {
			t.Errorf("signing twice gives %s, want an error", twice)
		}
	}
}

func TestMaskingHidesOnlySignatures(t *testing.T) {
	for url, want := range map[string]string{
		"/a?x=1&sig=S&y=2":                                    "/a?x=1&sig=***&y=2",
		"/a?x=1&amp;SIG=S":                                    "/a?x=1&amp;SIG=***",
		"?&%73%69%67=S":                                       "?&%73%69%67=***",
		"sig=1?sig=&sign=1":                                   "sig=1?sig=&sign=1",
		"/?to=a%3Fsig":                                        "/?to=a%3Fsig",
		"/?to=a%20sig%3D1%26abc%3D1%26sign%3D1":               "/?to=a%20sig%3D1%26abc%3D1%26sign%3D1",
		"/t/1700000000/1/S/a/b":                               "/t/1700000000/1/***/a/b",
		"/t/1700000000//1//S?a":                               "/t/1700000000//1//***?a",
		"/?to=%2Ft%2F1700000000%2F1%2FS%41%2Fa":               "/?to=%2Ft%2F1700000000%2F1%2F***%2Fa",
		"/?to=%252Ft%252F1700000000%252f1%25252FS%2541%252Fa": "/?to=%252Ft%252F1700000000%252f1%25252F***%252Fa",
		"/1700000000/1/S%25%2":                                "/1700000000/1/***",
		"/2024/1/a/categories/1/a/1700000000/a/b":             "/2024/1/a/categories/1/a/1700000000/a/b",
	} {
		if got := string(AppendMasked(nil, string(AppendMaskedTokens(nil, url)), []string{"sig"})); got != want {
			t.Errorf("%s: got %s, want %s", url, got, want)
		}
	}
}

func TestTokenMayHaveAnyOfThePrefixes(t *testing.T) {
	if token, rest := CutToken("/tv/1/1/S/a/b", []string{"/x", "/t", "/tv"}); token.Folder != "/a/" || rest != "/a/b" {
		t.Errorf("got %+v and %s, want the folder /a/ and /a/b", token, rest)
	}
}

func TestSignedFolder(t *testing.T) {
	s, err := Load(&Config{Secrets: []string{"k"}, Signature: InPath})
	if err != nil {
		t.Fatal(err)
	}
	now, r := time.Unix(1700000000, 0), get("/a/b/c/d")
	r.Token.Folder = "/a/"
	link, err := s.Sign(*r, now)
	r.Token, r.Target = CutToken(link, []string{s.Prefix()})
	if got, _ := s.Verify(r, now); got != "/a/b/c/d" {
		t.Errorf("%s (%v) opens %q, want /a/b/c/d", link, err, got)
	}
	r.Target = "other"
	if link, err := s.Sign(*r, now); err == nil {
		t.Errorf("a target outside the folder gives %s, want an error", link)
	}
}

func TestSignedParameterMustBeUnambiguous(t *testing.T) {
	s, err := Load(&Config{Secrets: []string{"k"}, Hash: "md5", Text: "{secret}{query.w}"})
	if err != nil {
		t.Fatal(err)
	}
	for query, want := range map[string]error{"w=9": nil, "w=9&=a&=b": nil, "w=1&w=9": ErrSignature, "a;w=9": ErrSignature} {
		if _, err := s.Verify(get(fmt.Sprintf("/?%s&sig=%x", query, md5.Sum([]byte("k9")))), time.Time{}); err != want {
			t.Errorf("%s: got %v, want %v", query, err, want)
		}
	}
}
