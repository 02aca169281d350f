package gate

import (
	"net/http"
	"strings"
	"testing"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestVisitorCannotMakeALocationTooLong(t *testing.T) {
	table, err := route.NewTable([]route.Host{{
		Names:     []string{"a.test"},
		Redirects: []route.Redirect{{To: "https://b.test{path}?from={cookie.from}"}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name, target, cookie string
		want                 int
	}{
		{"a long cookie", "/", strings.Repeat("a", 30_000), http.StatusTemporaryRedirect},
		{"a cookie that grows", "/", strings.Repeat("+", 30_000), http.StatusRequestURITooLong},
		{"a path that grows", "/" + strings.Repeat("<", 30_000), "", http.StatusRequestURITooLong},
	} {
		f := newShareFixture(t, false)
		f.hooks.Match = table.Match
		x := f.begin(http.MethodGet, "a.test", tt.target, sameClient())
		x.Request.Fields = append(x.Request.Fields, message.Field{Name: "cookie", Value: "from=" + tt.cookie})
		x.Decide()
		_, redirects := message.Get(x.Reply.Fields, "location")
		if x.Status != tt.want || redirects != (tt.want == http.StatusTemporaryRedirect) {
			t.Errorf("%s: got status %d and a Location: %v, want %d", tt.name, x.Status, redirects, tt.want)
		}
	}
}
