package typed

import (
	"fmt"
	"strings"
	"testing"
)

func TestURLsAsPeopleTypeThem(t *testing.T) {
	for value, want := range map[string]URL{
		" www.example.com/robots.txt\u200b": {"", "www.example.com", "/robots.txt"},
		"HTTPS://WWW.example.com":           {"https", "www.example.com", ""},
		"a.test?to=http://b.test/#top":      {"", "a.test", "?to=http://b.test/"},
		"http://Café.test:8080/café au":     {"http", "xn--caf-dma.test:8080", "/caf%C3%A9%20au"},
		"cafe\u0301.test/%C3%A9":            {"", "xn--caf-dma.test", "/%C3%A9"},
		"[2001:DB8::1]:81/":                 {"", "[2001:db8::1]:81", "/"},
		"/bad":                              {"", "", "/bad"},
	} {
		if got := SplitURL(value); got != want {
			t.Errorf("%q: got %q, want %q", value, got, want)
		}
	}
}

func TestHostDropsOnlyWhatSelectsNothing(t *testing.T) {
	for value, want := range map[string]string{
		" https://Café.test/ ": "xn--caf-dma.test",
		"*.example.com":        "*.example.com",
		"a.test/shop":          "a.test/shop",
		"ftp://a.test":         "ftp://a.test",
		"https://":             "https://",
		"/":                    "/",
	} {
		if got := Host(value); got != want {
			t.Errorf("%q: got %q, want %q", value, got, want)
		}
	}
}

func TestValuesAndTheirErrors(t *testing.T) {
	long := strings.Repeat("é", 100)
	for _, test := range []struct{ got, want string }{
		{fmt.Sprint(Address("client", " [::ffff:192.0.2.1] ")), "192.0.2.1 <nil>"},
		{fmt.Sprint(Address("client", " ")), "invalid IP <nil>"},
		{fmt.Sprint(Address("client", "192.0.2.999")), `client "192.0.2.999" is not a valid address: use`},
		{fmt.Sprint(Address("client", "192.0.2.0/24")), `client "192.0.2.0/24" is a network: use one address`},
		{fmt.Sprint(Network("except", "192.0.2.1 ")), "192.0.2.1/32 <nil>"},
		{fmt.Sprint(Network("except", " 2001:db8::/48")), "2001:db8::/48 <nil>"},
		{fmt.Sprint(Network("except", "")), "invalid Prefix <nil>"},
		{fmt.Sprint(Network("except", "x")), `except "x" is not a valid address or network`},
		{fmt.Sprint(List(" 404, 5xx;301 ,")), "[404 5xx 301]"},
		{Path(" /café "), "/caf%C3%A9"},
		{fmt.Sprint(CheckLength("url", long, 200)), "<nil>"},
		{fmt.Sprint(CheckLength("url", long, 199)), `url "` + long[:80] + `…" is too long: it has 200 bytes`},
	} {
		if !strings.Contains(test.got, test.want) {
			t.Errorf("got %q, want %q", test.got, test.want)
		}
	}
}
