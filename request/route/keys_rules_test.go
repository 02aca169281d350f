package route

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

// KeyRules that have been saved as JSON and loaded again produce the same keys as the original
// configuration.
func TestKeyRules(t *testing.T) {
	with := func(k Key) Policy { return Policy{Origin: "o", Cache: Cache{Key: k}} }
	hosts := []Host{
		{Names: []string{"a.test", "*.a.test"}, Policy: with(Key{Host: new(false), Query: Query{Deny: []string{"utm_*"}}}), Routes: []Path{
			{Path: "/none/*", Policy: with(Key{Query: Query{Allow: &[]string{}}})},
			{Path: "/all/*", Policy: with(Key{Host: new(true), Query: Query{Deny: []string{}}})},
			{Path: "/plain"},
		}},
		{Names: []string{"b.test"}, Policy: with(Key{}), Routes: []Path{{Path: "/x/*", Origin: "p"}}},
		{Names: []string{"*"}, Policy: with(Key{Query: Query{Sort: new(true)}})},
	}
	table, err := NewTable(hosts)
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(KeyRulesOf(hosts))
	if err != nil {
		t.Fatal(err)
	}
	var read KeyRules
	if err := json.Unmarshal(text, &read); err != nil {
		t.Fatal(err)
	}
	again, err := read.table()
	if err != nil {
		t.Fatal(err)
	}
	for _, host := range []string{"a.test", "www.a.test", "b.test", "c.test"} {
		for _, path := range []string{"/", "/none/x", "/all/x", "/plain", "/x/y"} {
			query := "b=2&utm_a=1&a=1"
			want, err := table.Match(host, path+"?"+query)
			if err != nil {
				t.Fatal(err)
			}
			got, err := again.Match(host, path+"?"+query)
			if err != nil {
				t.Fatal(err)
			}
			if got.Host != want.Host || *got.Key.Host != *want.Key.Host || string(got.AppendQuery(nil, query)) != string(want.AppendQuery(nil, query)) {
				t.Errorf("%s%s: %s %v %s, want %s %v %s", host, path, got.Host, *got.Key.Host, got.AppendQuery(nil, query),
					want.Host, *want.Key.Host, want.AppendQuery(nil, query))
			}
		}
	}
}

// UpdateSince advances Since only for hosts whose keys change.
func TestKeyRulesUpdateSince(t *testing.T) {
	shared := Key{Host: new(false)}
	host := func(names string, k Key, paths ...Path) Host {
		return Host{Names: strings.Fields(names), Origin: "o", Cache: Cache{Key: k}, Routes: paths}
	}
	deny := Key{Query: Query{Deny: []string{"utm_*"}}}
	path := func(name string, k Key) Path { return Path{Path: name, Cache: Cache{Key: k}} }
	const order = 7
	for _, tt := range []struct {
		name          string
		before, after []Host
		want          map[string]KeysSince
	}{
		{"nothing changes", []Host{host("a.test", deny), host("*", Key{})}, []Host{host("*", Key{}), host("a.test", deny)}, map[string]KeysSince{}},
		{"a query rule", []Host{host("a.test", Key{}), host("b.test", Key{})}, []Host{host("a.test", deny), host("b.test", Key{})}, map[string]KeysSince{"a.test": {Queries: order}}},
		{"of a path", []Host{host("a.test", Key{}, path("/x", Key{}))}, []Host{host("a.test", Key{}, path("/x", deny))}, map[string]KeysSince{"a.test": {Queries: order}}},
		{"a path without one", []Host{host("a.test", deny)}, []Host{host("a.test", deny, path("/x", Key{}))}, map[string]KeysSince{}},
		{"sharing", []Host{host("a.test", Key{})}, []Host{host("a.test", Key{Host: new(false)})}, map[string]KeysSince{"a.test": {All: order}}},
		{"sharing of a path", []Host{host("a.test", Key{}, path("/x", Key{Host: new(false)}))}, []Host{host("a.test", Key{}, path("/x", Key{}))}, map[string]KeysSince{"a.test": {All: order}}},
		{"a host of its own", []Host{host("*.test", deny)}, []Host{host("*.test", deny), host("a.test", Key{}), host("B.test", deny)}, map[string]KeysSince{"a.test": {Queries: order}}},
		{"a host of its own no more", []Host{host("*.test", deny), host("a.test", Key{})}, []Host{host("*.test", deny)}, map[string]KeysSince{"a.test": {Queries: order}, "b.test": {Queries: order}}},
		{"a new host", []Host{host("a.test", Key{})}, []Host{host("a.test", Key{}), host("b.test", Key{})}, map[string]KeysSince{}},
		{"one more name", []Host{host("a.test", deny)}, []Host{host("a.test b.test *", deny)}, map[string]KeysSince{}},
		{"one more name that shares", []Host{host("a.test", shared)}, []Host{host("a.test b.test", shared)}, map[string]KeysSince{"a.test": {All: order}, "b.test": {All: order}}},
		{"another first name that shares", []Host{host("a.test b.test", shared)}, []Host{host("b.test a.test", shared)}, map[string]KeysSince{"a.test": {All: order}, "b.test": {All: order}}},
		{"a first name less that shares", []Host{host("a.test b.test", shared)}, []Host{host("b.test", shared)}, map[string]KeysSince{"b.test": {All: order}}},
		{"another first name", []Host{host("a.test b.test", Key{})}, []Host{host("b.test a.test", Key{})}, map[string]KeysSince{}},
		{"later names swapped", []Host{host("a.test b.test c.test", shared)}, []Host{host("A.test c.test b.test", shared)}, map[string]KeysSince{}},
		{"a later name less", []Host{host("a.test b.test", shared)}, []Host{host("a.test", shared)}, map[string]KeysSince{}},
		{"a new host that shares", []Host{host("a.test", Key{})}, []Host{host("a.test", Key{}), host("b.test", Key{Host: new(false)})}, map[string]KeysSince{"b.test": {All: order}}},
	} {
		before, after := KeyRulesOf(tt.before), KeyRulesOf(tt.after)
		if err := after.UpdateSince(before, order); err != nil {
			t.Fatal(err)
		}
		table, err := NewTable(tt.after)
		if err != nil {
			t.Fatal(err)
		}
		table.SetKeysSince(after)
		again := KeyRulesOf(tt.after)
		if err := again.UpdateSince(after, order+1); err != nil || !reflect.DeepEqual(again, after) {
			t.Errorf("%s: the same again: %v %+v, want %+v", tt.name, err, again, after)
		}
		for _, name := range []string{"a.test", "b.test"} {
			if r, _ := table.Match(name, "/x"); r != nil && r.KeysSince != tt.want[name] {
				t.Errorf("%s: %s since %+v, want %+v", tt.name, name, r.KeysSince, tt.want[name])
			}
		}
	}
}
