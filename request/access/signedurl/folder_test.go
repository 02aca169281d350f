package signedurl

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// guideExample returns the signing program in the guide, and the link that the guide says it prints.
func guideExample(t *testing.T) (program, link string) {
	guide, err := os.ReadFile("../../../docs/guides/access.md")
	found := regexp.MustCompile("(?s)```python\n(.*?)```\n\n```text\n(.*?)\n").FindSubmatch(guide)
	if found == nil {
		t.Fatalf("want a program and its output in the guide: %v", err)
	}
	return string(found[1]), string(found[2])
}

func TestGuideProgramPrintsItsVector(t *testing.T) {
	program, want := guideExample(t)
	got, err := exec.Command("python3", "-c", program).CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		t.Skip("python3 is not installed")
	}
	if string(got) != want+"\n" {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}

func TestFolderToken(t *testing.T) {
	_, link := guideExample(t)
	token := strings.TrimSuffix(strings.TrimPrefix(link, "https://video.example.com"), "/films/42/master.m3u8")
	v, err := Load(&Config{Secrets: []string{"another", "example-secret"}, Signature: InPath})
	if err != nil {
		t.Fatal(err)
	}
	verify := func(path string, now int64) (string, error) {
		r := Request{Host: "video.example.com:8443"}
		r.Token, r.Target = CutToken(token+path, []string{"/other", "/t"})
		return v.Verify(&r, time.Unix(now, 0))
	}
	for _, path := range []string{"/films/42/master.m3u8", "/films/42/hd/a..b.ts?_HLS_msn=1&CMCD=nor%3D/../a", "/%66ilms/4%32/100%25.ts", "/films/42/.a"} {
		if got, err := verify(path, 4000000000); got != path || err != nil {
			t.Errorf("%s: got %q, %v, want it accepted unchanged", path, got, err)
		}
		if _, err := verify(path, 4000000001); err != ErrExpired {
			t.Errorf("%s: got %v, want %v", path, err, ErrExpired)
		}
	}
	for _, rest := range []string{"", "/", "/?a", "//", "/;a", "/%2F", "/.", "1/a", "%2Fa/b", "?/a", "/../a", "/a/%2e%2E/b", "/%252e%252e/a", "/..%20/a", "/a%5C..%00",
		"/%252e", "/%252e/", "/.%3F", "/.%23", "/.%09./a", "/a/%0A../%0D../b"} {
		if _, err := verify("/films/42"+rest, 0); err != ErrSignature {
			t.Errorf("/films/42%s: got %v, want %v", rest, err, ErrSignature)
		}
	}
	if n := testing.AllocsPerRun(10, func() { isInside("/a/", "/a/%20b") }); n != 0 {
		t.Errorf("the folder check allocates %v times, want 0", n)
	}
}

func TestOtherPathsHaveNoToken(t *testing.T) {
	for _, path := range []string{"*", "/t", "/t/", "/t/topic/1/2/3", "/tt/1/2/s/a", "/t/1/2/s", "/t/1/2/s?/a", "/t/1/-2/s/a", "/t/12345678901/2/s/a"} {
		if token, rest := CutToken(path, []string{"/t"}); token != (Token{}) || rest != path {
			t.Errorf("%s: got %v and %s, want no token", path, token, rest)
		}
	}
}

func TestInvalidTokenSettings(t *testing.T) {
	for _, c := range []Config{
		{Signature: InPath, Text: "{expires}"}, {Signature: InPath, Text: "{folder}"}, {Signature: InPath, Text: "{expires}{folder}{path}"},
		{Signature: InPath, Expires: "query.e"}, {Signature: InPath, Prefix: "/t/"}, {Signature: InPath, Hash: "md5"}, {Prefix: "/t"}, {Text: "{folder}"},
	} {
		problems := 0
		c.SecretFile = "secret"
		if c.Validate(func(string, string, ...any) { problems++ }); problems != 1 {
			t.Errorf("%+v: got %d problems, want 1", c, problems)
		}
	}
}
