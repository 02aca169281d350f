package authority

import (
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

func TestOtherAtSignsAreKept(t *testing.T) {
	for _, text := range []string{
		"", "@", "/@scope/name", "//logo@2x.png", "/a//b:c@d", "https://a.test/@user", "https://a.test:8443/a:b@c",
		"https://[::1]:8443/@user", "https://a.test?from=b@c.test", "https://a.test#b@c", "https://@a.test",
		"/in?next=https://a.test&from=b@c.test", "purge tag a@b", "/@user?next=https://a.test:x",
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
