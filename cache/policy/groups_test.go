package policy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"edgecdn/request/message"
)

func TestGroups(t *testing.T) {
	many := strings.Repeat("x ", 10)
	for i := range GroupsMax {
		many += fmt.Sprintf("%x ", i)
	}
	for _, tt := range []struct {
		name string
		in   []message.Field
		want []string
		ok   bool
	}{
		{"none", nil, nil, true},
		{"surrogate-key", []message.Field{{"surrogate-key", " a  b\ta "}}, []string{"a", "b"}, true},
		{"cache-tag", []message.Field{{"cache-tag", "a, b c ,,d"}, {"cache-tag", "e"}}, []string{"a", "b c", "d", "e"}, true},
		{"cache-groups", []message.Field{{"cache-groups", `"a", "B c";x=1, token, 7, ("d")`}}, []string{"a", "B c"}, true},
		{"invalid cache-groups", []message.Field{{"cache-groups", `"a`}, {"cache-tag", "b"}}, []string{"b"}, true},
		{"several fields", []message.Field{{"cache-groups", `"a"`}, {"cache-tag", "a,b"}}, []string{"a", "b"}, true},
		{"too many", []message.Field{{"surrogate-key", many}}, nil, false},
		{"too long", []message.Field{{"cache-tag", strings.Repeat("x", groupBytesMax+1)}}, nil, false},
	} {
		got, ok := Groups(tt.in, nil)
		if diff := cmp.Diff(tt.want, got); ok && diff != "" || ok != tt.ok {
			t.Error(tt.name, ok, diff)
		}
	}
}

func TestGroupsAreNotCollectedBeyondTheLimit(t *testing.T) {
	fields := []message.Field{{"cache-tag", strings.Repeat("x", groupBytesMax+1)}}
	parse := func() { Groups(fields, nil) }
	want := testing.AllocsPerRun(100, parse)
	for i := range 100 {
		fields = append(fields, message.Field{"cache-tag", fmt.Sprint(i)})
	}
	if got := testing.AllocsPerRun(100, parse); got > want {
		t.Errorf("got %v allocations with 100 more headers, want %v as without them", got, want)
	}
}

func FuzzGroupsOf(f *testing.F) {
	f.Add(`"a", "b"`, "a b", "a,b")
	f.Fuzz(func(t *testing.T, list, keys, tags string) {
		groups, ok := Groups([]message.Field{{"cache-groups", list}, {"surrogate-key", keys}, {"cache-tag", tags}}, nil)
		if ok && len(groups) > GroupsMax {
			t.Error(len(groups), "groups")
		}
	})
}
