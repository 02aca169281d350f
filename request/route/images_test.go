package route

import (
	"fmt"
	"strings"
	"testing"
)

func hostWithImages(own *Images, ofPath *Images) []Host {
	path := Path{Path: "/x/*", Cache: Cache{Images: ofPath}}
	return []Host{{Names: []string{"a.test"}, Origin: "o", Cache: Cache{Images: own}, Routes: []Path{path}}}
}

func TestOnlySwitchingWidthsChangesKeys(t *testing.T) {
	webP := &Images{Formats: []string{"webp"}}
	narrow, wide := &Images{Widths: []int{320}}, &Images{Widths: []int{640, 1080}, Quality: 50}
	tall := &Images{Widths: []int{320}, Height: true}
	for i, c := range []struct {
		before, after []Host
		changes       bool
	}{
		{hostWithImages(nil, nil), hostWithImages(webP, nil), false},
		{hostWithImages(nil, nil), hostWithImages(nil, webP), false},
		{hostWithImages(narrow, nil), hostWithImages(wide, narrow), false},
		{hostWithImages(nil, nil), hostWithImages(narrow, nil), true},
		{hostWithImages(narrow, nil), hostWithImages(webP, nil), true},
		{hostWithImages(nil, nil), hostWithImages(nil, narrow), true},
		{hostWithImages(narrow, nil), hostWithImages(narrow, &Images{}), true},
		{hostWithImages(nil, nil), hostWithImages(&Images{WidthMax: 1920}, nil), false},
		{hostWithImages(narrow, nil), hostWithImages(tall, nil), true},
		{hostWithImages(narrow, nil), hostWithImages(narrow, tall), true},
		{hostWithImages(tall, nil), hostWithImages(tall, narrow), true},
	} {
		after := KeyRulesOf(c.after)
		if err := after.UpdateSince(KeyRulesOf(c.before), 7); err != nil {
			t.Fatal(err)
		}
		if since := after[0].Since; since.All != 0 || (since.Queries == 7) != c.changes {
			t.Errorf("case %d: got %+v, want a change of the keys with a query: %t", i, since, c.changes)
		}
		saved, _ := after.table()
		configured, _ := NewTable(c.after)
		for _, path := range []string{"/a.jpg", "/x/a.jpg"} {
			got, _ := saved.Match("a.test", path)
			want, _ := configured.Match("a.test", path)
			for _, name := range []string{"w", "h"} {
				if got.IsImageBound(name) != want.IsImageBound(name) {
					t.Errorf("case %d: the saved rules for %s take %s: %t, want the opposite",
						i, path, name, got.IsImageBound(name))
				}
			}
		}
	}
}

func TestInvalidImages(t *testing.T) {
	inRule := hostWithImages(nil, nil)
	inRule[0].Rules = []Rule{{Cache: Cache{Images: &Images{}}}}
	for want, hosts := range map[string][]Host{
		`"avif" is not a supported image format`: hostWithImages(&Images{Formats: []string{"avif"}}, nil),
		"0 is out of range: use 1 to 16383":      hostWithImages(nil, &Images{Widths: []int{320, 0}}),
		"16384 is out of range":                  hostWithImages(&Images{Widths: []int{16384}}, nil),
		"too many widths (17)":                   hostWithImages(&Images{Widths: make([]int, 17)}, nil),
		"101 is out of range":                    hostWithImages(&Images{Quality: 101}, nil),
		"width_max: -1 is out of range":          hostWithImages(&Images{WidthMax: -1}, nil),
		"has no effect without widths":           hostWithImages(&Images{Height: true}, nil),
		"cannot be set in a rule":                inRule,
	} {
		if _, err := NewTable(hosts); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
