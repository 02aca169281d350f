package signedurl

import "testing"

func TestEscapedLinksAreMasked(t *testing.T) {
	for url, want := range map[string]string{
		"/login?rd=%2Fa%3Fexpires%3D1%26sig%3Dabc&b=c": "/login?rd=%2Fa%3Fexpires%3D1%26sig%3D***&b=c",
		"/login?rd=/a%3fsig=abc":                       "/login?rd=/a%3fsig%3D***",
		"/a?q=%26signal%3D1%26sig":                     "/a?q=%26signal%3D1%26sig",
		"/a?e=1&amp%3Bsig=abc&b":                       "/a?e=1&amp%3Bsig%3D***&b",
		"/?u=%3Fe%3D1%26amp%3Bsig%3Dabc":               "/?u=%3Fe%3D1%26amp%3Bsig%3D***",
		`/a?e=1\u0026sig=abc`:                          `/a?e=1\u0026sig%3D***`,
		`/a?e=1\\u0026sig\\u003dabc`:                   `/a?e=1\\u0026sig%3D***`,
		"/a?e=1%5Cu0026sig=abc":                        "/a?e=1%5Cu0026sig%3D***",
		"/?u=%253Fe%253D1%2526sig%253Dabc":             "/?u=%253Fe%253D1%2526sig%3D***",
		"/?u=%26amp%3Bsig%26%23x3D%3Babc&b":            "/?u=%26amp%3Bsig%3D***&b",
		"/a?sig%3Dabc":                                 "/a?sig%3D***",
		"/get/a%3Fsig%3Dabc/b%3FSIG%3Dabc/c":           "/get/a%3Fsig%3D***/b%3FSIG%3D***/c",
		`/?j=\/t\/1700000000\/1\/abc\/a`:               `/?j=\/t\/1700000000\/1\/***\/a`,
	} {
		if got := string(AppendMasked(nil, string(AppendMaskedTokens(nil, url)), []string{"sig"})); got != want {
			t.Errorf("%s becomes %s, want %s", url, got, want)
		}
	}
}
