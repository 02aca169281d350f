package authority

import (
	"net/url"
	"strings"
	"testing"
)

func TestUserinfoIsMasked(t *testing.T) {
	for _, userinfo := range []string{"user:secret", ":secret", "token", "user:1234", "a@b.test:se@cret"} {
		for _, text := range []string{
			"https://***@a.test/", "FTP://***@[::1]:21", "***@a.test:443", "/in?next=http://***@a.test&from=b@c.test",
			`purge http://***@a.test/a@b: "https://***@b.test" is invalid`,
		} {
			if got := Masked(strings.ReplaceAll(text, "***", userinfo)); got != text {
				t.Errorf("%s: got %q, want %q", userinfo, got, text)
			}
		}
	}
	for text, want := range map[string]string{
		"//user:secret@a.test/":        "//***@a.test/",
		"https://user:a&b@a.test/":     "https://***@a.test/",
		"https://user:a/b?c#d@a.test/": "https://***@a.test/",
		"https://user:a b@a.test/":     "https://***@a.test/",
		"/?a=at://b:c&d=ftp://u:p/q@e": "/?a=at://b:c&d=ftp://***@e",
		"/get/https://user:a@a.test/":  "/get/https://***@a.test/",
	} {
		if got := Masked(text); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestUserinfoOfEscapedURLsIsMasked(t *testing.T) {
	keepSlashes := func(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "%2F", "/") }
	json := strings.NewReplacer("/", `\/`, "@", `\u0040`).Replace
	for name, escape := range map[string]func(string) string{
		"once":           url.QueryEscape,
		"twice":          func(s string) string { return url.QueryEscape(url.QueryEscape(s)) },
		"in lower case":  func(s string) string { return strings.ToLower(url.QueryEscape(s)) },
		"except slashes": keepSlashes,
		"only slashes":   url.PathEscape,
		"only @":         strings.NewReplacer("@", "%40").Replace,
		"as JSON":        json,
		"JSON in JSON":   func(s string) string { return json(strings.ReplaceAll(json(s), `\`, `\\`)) },
		"JSON, escaped":  func(s string) string { return url.QueryEscape(json(s)) },
	} {
		for _, userinfo := range []string{"user:secret", "token", "user:1234", "a@b.test:se@cret", "user:a%2Fb%26c"} {
			for _, text := range []string{"/in?next=URL&from=b%40c.test", "https://b.test/fetch/URL", "/?a=URL&b=URL"} {
				fill := func(userinfo string) string {
					return strings.ReplaceAll(text, "URL", escape("https://")+userinfo+escape("@a.test:81/@b?c=d@e"))
				}
				if got, want := Masked(fill(escape(userinfo))), fill("***"); got != want {
					t.Errorf("%s, %s: got %q, want %q", name, userinfo, got, want)
				}
			}
		}
	}
	for _, password := range []string{"a/b", "a b", "a?b#c", "a&b"} {
		got := Masked("/?to=" + url.QueryEscape("ftp://user:"+password+"@a.test/@b"))
		if want := "/?to=ftp%3A%2F%2F***%40a.test%2F%40b"; got != want {
			t.Errorf("%s: got %q, want %q", password, got, want)
		}
	}
}

func TestOtherAtSignsAreKept(t *testing.T) {
	for _, text := range []string{
		"", "@", "/@scope/name", "//logo@2x.png", "/a//b:c@d", "https://a.test/@user", "https://a.test:8443/a:b@c",
		"https://[::1]:8443/@user", "https://a.test?from=b@c.test", "https://a.test#b@c", "https://@a.test",
		"/in?next=https://a.test&from=b@c.test", "purge tag a@b", "/@user?next=https://a.test:x",
		"/?to=https%3A%2F%2Fa.test&from=b%40c.test", "/?to=https%3A%2F%2Fa.test%3A8443%2F%40user", "/?to=b%40c.test",
		"/?to=https%3A%2F%2F%5B%3A%3Aa%5D%2F%40user", "https://a.test/%40user", "%40%", `40\`, `40\u00`, "40%3A%2F%2F",
	} {
		if got := Masked(text); got != text {
			t.Errorf("got %q, want %q", got, text)
		}
	}
}

// Otherwise a client could choose what the log shows of its request.
func TestMaskHidesNoOtherParameterOrSegment(t *testing.T) {
	for _, text := range []string{
		"/login?redirect_uri=app://oauth:done&login_hint=b@c.test",
		"https://a.test/thread?uri=at://did:plc:abc/post/1&by=@user",
		"/item?a=http://b:c&id=1+OR+1=1&d=@",
		"/http://a:b/../../wp-login.php?@",
		"/ipfs/at://did:plc:abc/logo@2x.png",
	} {
		if got := Masked(text); got != text {
			t.Errorf("got %q, want %q", got, text)
		}
	}
}
