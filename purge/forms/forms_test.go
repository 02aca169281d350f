package forms

import (
	"net/http"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// parse reads "METHOD TARGET", followed by a line for each header.
func parse(request string) (Selection, error) {
	lines := strings.Split(request, "\n")
	method, target, _ := strings.Cut(lines[0], " ")
	header := http.Header{}
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, ":")
		header.Add(name, value)
	}
	return Parse(method, target, header, []string{"cache-tags", "x-cache-tags", "x-magento-tags", "xkey"})
}

const fosHTTPCacheBanRequest = "BAN /\nX-Host: .*\nX-Content-Type: .*\n"

func TestSupportedForms(t *testing.T) {
	tags := func(names ...string) Selection { return Selection{Kind: Tags, Tags: names} }
	for request, want := range map[string]Selection{
		"PURGE /a(1).pdf?x=*":                               {Kind: URL, Path: "/a(1).pdf?x=*"},
		"PURGE /about/\nX-Purge-Method: default":            {Kind: URL, Path: "/about/"},
		"PURGE /Dr.+Dre\nX-Datadog-Tags: a\nX-Real-Host: b": {Kind: URL, Path: "/Dr.+Dre"},
		"PURGE /.*":                                {Kind: Folder},
		"PURGE /blog/.*\nX-Purge-Method: regex":    {Kind: Folder, Path: "/blog"},
		"PURGE /blog/post.*":                       {Kind: Folder, Path: "/blog"},
		"PURGE /blog.*":                            {Kind: Folder},
		"PURGE /shop?lang=de.*":                    {Kind: Folder, Path: "/shop"},
		"PURGE /blog/\nX-Purge-Method: regex":      {Kind: Folder, Path: "/blog"},
		"BAN /":                                    {Kind: Folder},
		"BAN /node/1":                              {Kind: Folder, Path: "/node/1"},
		"BAN /?p=":                                 {Kind: Folder},
		"PURGE /\nxkey: b a\nxkey: a":              tags("a", "b"),
		"PURGE /a\nSurrogate-Key: a":               tags("a"),
		"BAN /\nCache-Tags: node:1|node_list|user": tags("node:1", "node_list", "user"),
		"PURGE /\nxkey: a|b":                       tags("a", "a|b", "b"),
		"PURGEKEYS /\nxkey-softpurge: a":           {Kind: Tags, Tags: []string{"a"}, Soft: true},
		"PURGE /\nX-Magento-Tags-Pattern: .*":      {Kind: AllTags},

		"PURGE /\nX-Magento-Tags-Pattern: ((^|,)cat_p_1(,|$))|((^|,)cat_c_4(,|$))":            tags("cat_c_4", "cat_p_1"),
		"PURGE /\nX-Purge-Method: tags\nX-Cache-Tags-Pattern: (^|,)p-1(,|$)":                  tags("p-1"),
		fosHTTPCacheBanRequest + "X-Url: .*\nX-Cache-Tags: (^|,)(post\\-1|a\\|b\\(c\\))(,|$)": tags("a|b(c)", "post-1"),
		fosHTTPCacheBanRequest + "X-Url: .*\nX-Cache-Tags: (a|b)(,.+)?$":                      tags("a", "b"),
		fosHTTPCacheBanRequest + "X-Url: .*":                                                  {Kind: Folder},
		fosHTTPCacheBanRequest + "X-Url: ^/news/.*":                                           {Kind: Folder, Path: "/news"},
		fosHTTPCacheBanRequest + "X-Url: ^/a/b":                                               {Kind: Folder, Path: "/a"},
		fosHTTPCacheBanRequest + "X-Url: ^/a\\.html$":                                         {Kind: URL, Path: "/a.html"},
		"BAN /\nX-Host: ^(a.test|B.test)$":                                                    {Kind: Folder, Hosts: []string{"a.test", "b.test"}},

		"PURGE /a\nX-Forwarded-Host: b\nX-Purge-Key: s\nTraceparent: 1\nFastly-Soft-Purge: 1\nIdempotency-Key: 1\nPurge-Scheme: http": {Kind: URL, Path: "/a"},
	} {
		want.AllHosts = strings.HasPrefix(request, fosHTTPCacheBanRequest)
		if got, err := parse(request); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %v; want %+v", request, got, err, want)
		}
	}
}

func TestUnsupportedForms(t *testing.T) {
	for _, request := range []string{
		"PURGE /.*projects.*", `PURGE /img/.*\.png`, "PURGE /a/.+", "BAN /(a|b)", "PURGE /a[0-9]\nX-Purge-Method: regex",
		`PURGE /([a-z0-9_\-]*?)sitemap([a-z0-9_\-]*)?\.xml`, "PURGE /\nX-Key: a", "PURGE /\nykey: a",
		"PURGE /a\nX-Purge-Method: prefix", "PURGE /\nX-Purge-Method: tags", "PURGEKEYS /",
		"PURGE /\nxkey:", "PURGE /\nxkey: |", "PURGE /\nxkey: product-*", "BAN /\nCache-Tags: node:.*", "BAN /\nCache-Tags: a|^b$",
		"PURGE /\nX-Magento-Tags-Pattern: ((^|,)cat_p_\\d+(,|$))", "PURGE /\nX-Magento-Tags-Pattern: ((^|,)a(,|$))|b.*",
		"PURGE /\nX-Magento-Tags-Pattern: ((^|,)(,|$))", "PURGE /\nX-Magento-Tags-Pattern: cat_p_1", "PURGE /\nX-Magento-Tags-Pattern: (",
		fosHTTPCacheBanRequest + "X-Url: .*css$", fosHTTPCacheBanRequest + "X-Url: /news/", fosHTTPCacheBanRequest + "X-Url: ^/a/.*/b", "BAN /a\nX-Url: ^/b",
		"BAN /\nX-Url: .*\nX-Content-Type: image/png", "BAN /\nX-Host: .*\\.test",
		"PURGE /\nPurge-Cache-Tags: a", "PURGE /\nX-Pool: a", "BAN /\nX-Shopware-Invalidates: ;a1;", "PURGE /\nX-LiteSpeed-Purge: *",
		"PURGE /\nX-Purge-Regex: ^/a", "PURGE /\nClear-Cache: true", "PURGE /\nCache-Groups: \"a\"",
	} {
		if got, err := parse(request); err == nil {
			t.Errorf("%q was read as %+v", request, got)
		}
	}
	for _, name := range []string{"Xkey", "Xkey-Purge", "X-Magento-Tags-Pattern"} {
		if _, err := Parse("PURGE", "/", http.Header{name: {"((^|,)a(,|$))"}}, nil); err == nil || !strings.Contains(err.Error(), "cache.groups") {
			t.Errorf("%s without cache.groups: %v", name, err)
		}
	}
}

// Each tag that is read from a pattern must be one that the pattern matches.
func FuzzTagPattern(f *testing.F) {
	for _, seed := range []string{"((^|,)a(,|$))|((^|,)b(,|$))", `(^|,)(a\-1|b\|c)(,|$)`, "(a|b)(,.+)?$", "(()|", `(\`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, pattern string) {
		tags, _ := parseTagPattern(pattern)
		expression, err := regexp.Compile(pattern)
		for _, tag := range tags {
			if err == nil && !expression.MatchString(tag) {
				t.Errorf("%q does not match %q", pattern, tag)
			}
		}
	})
}
