package route

import "testing"

func TestPlaceholdersStayOneQueryValue(t *testing.T) {
	for _, c := range [][3]string{
		{"/i?p={path}", "/a&b=1;c+d", "/i?p=/a%26b=1%3Bc%2Bd"},
		{"/i?p={rest}&{query}", "/a&b?c&d", "/i?p=a%26b&c&d"},
		{"/i?p={target}", "/a?b&c", "/i?p=/a?b%26c"},
		{"/i?{query}&p={path}", "/a&b", "/i?&p=/a%26b"},
		{"/i{target}", "/a&b?c&d", "/i/a&b?c&d"},
		{"/i{path}?{query}", "/a&b", "/i/a&b"},
	} {
		host := simpleHost("web", "*")
		host.Redirects, host.Rewrite = []Redirect{{To: c[0]}}, &Rewrite{To: c[0]}
		r, _ := newTable(t, host).Match("a", "/")
		if location, _, _ := r.Redirect(get(c[1])); location != c[2] || r.Target(c[1]) != c[2] {
			t.Errorf("%q: redirected to %s, rewritten to %s", c, location, r.Target(c[1]))
		}
	}
}

func TestTextIsEscapedForItsFinalType(t *testing.T) {
	typed := func(value string) map[string]string { return map[string]string{"Content-Type": value} }
	for _, c := range []struct {
		rules Fields
		want  string
	}{
		{Fields{}, `<"`},
		{Fields{Default: typed("text/html")}, `<"`},
		{Fields{Set: typed("text/html")}, "&lt;&#34;"},
		{Fields{Remove: []string{"Content-Type"}, Default: typed("image/svg+xml")}, "&lt;&#34;"},
		{Fields{Set: typed("application/json")}, `\u003c\"`},
		{Fields{Set: typed("text/javascript")}, "%3C%22"},
		{Fields{Set: typed("{header.Accept}")}, "%3C%22"},
		{Fields{Add: typed("text/html")}, "%3C%22"},
		{Fields{Remove: []string{"Content-Type"}}, "%3C%22"},
	} {
		host := simpleHost("web", "*")
		host.Response, host.Rules = c.rules, []Rule{{Respond: &Respond{Text: "{query}"}}}
		r, _ := newTable(t, host).Match("a", "/")
		r, _ = r.Apply(get("/"))
		if got := string(r.Respond.AppendValue(nil, `<"`)); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
