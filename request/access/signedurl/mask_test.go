package signedurl

import "testing"

func TestEscapedLinksAreMasked(t *testing.T) {
	for url, want := range map[string]string{
		"/login?rd=%2Fa%3Fexpires%3D1%26sig%3Dabc&b=c": "/login?rd=%2Fa%3Fexpires%3D1%26sig%3D***&b=c",
		"/login?rd=/a%3fsig=abc":                       "/login?rd=/a%3fsig%3D***",
		"/a?q=%26signal%3D1%26sig":                     "/a?q=%26signal%3D1%26sig",
	} {
		if got := string(AppendMasked(nil, url, []string{"sig"})); got != want {
			t.Errorf("%s becomes %s, want %s", url, got, want)
		}
	}
}
