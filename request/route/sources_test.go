package route

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

func TestSourcePaths(t *testing.T) {
	layouts := map[string]*Layout{
		"main": {Root: "a"}, "alias": {Root: "a"}, "other": {Root: "b"}, "directory": {Root: "c", Index: "index.html"},
	}
	for _, c := range []struct{ settings, path, file, want string }{
		{``, "/a", "/a", ""},
		{``, "/a", "/a.html", "/a.html"},
		{``, "/a", "/%69ndex.html", "/index.html"},
		{`routes: [{path: /r/*, rewrite: {to: /index.html}}]`, "/r/7", "/index.html", "/index.html"},
		{`routes: [{path: /r/*, origin: alias}]`, "/r/7", "/index.html", "/index.html"},
		{`routes: [{path: /r/*, origin: other}]`, "/r/7", "/index.html", ""},
		{`routes: [{path: /v1/*, rewrite: {strip_prefix: /v1}}]`, "/v1/a", "/a", "/a"},
		{`routes: [{path: /app/*, origin: other, rewrite: {strip_prefix: /app}}]`, "/app/a", "/a", ""},
		{`routes: [{path: /app/*, origin: other, rewrite: {strip_prefix: /app}}]`, "/app/a", "/index.html", "/app/index.html"},
		{`rewrite: {add_prefix: /site}`, "/a", "/site/a", ""},
		{`rewrite: {add_prefix: /site}`, "/a", "/site/index.html", "/index.html"},
		{`rewrite: {add_prefix: /site}, routes: [{path: /r/*, rewrite: {to: /site/i.html}}]`, "/r/7", "/site/i.html", "/i.html"},
		{`fallback: {origin: other, statuses: [404], rewrite: {to: /404.html}}`, "/a", "/404.html", "/404.html"},
		{`routes: [{path: /d/*, origin: directory}]`, "/d/", "/d/", "/d/index.html"},
	} {
		var host Host
		if err := yaml.Unmarshal([]byte("{names: [a.test], origin: main, "+c.settings+"}"), &host); err != nil {
			t.Fatal(c.settings, err)
		}
		table, err := NewTable([]Host{host})
		if err != nil {
			t.Fatal(c.settings, err)
		}
		table.SetLayouts(layouts)
		r, err := table.Match("a.test", c.path)
		if err != nil {
			t.Fatal(c.settings, err)
		}
		if got := strings.Join(r.SourcePaths(c.path, c.file), " "); got != c.want {
			t.Errorf("%s: %s from %s: got %q, want %q", c.settings, c.path, c.file, got, c.want)
		}
	}
}
