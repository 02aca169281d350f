package message

import (
	"strings"
	"testing"

	"github.com/dunglas/httpsfv"
)

func TestAppendStatus(t *testing.T) {
	for _, tt := range []struct {
		in   Outcome
		want string
	}{
		{Outcome{}, "edge"},
		{Outcome{Hit: true, HasTTL: true, TTL: 30}, "edge; hit; ttl=30"},
		{Outcome{Hit: true, HasTTL: true, TTL: -3}, "edge; hit; ttl=-3"},
		{Outcome{Fwd: FwdStale, FwdStatus: 304, HasTTL: true, TTL: 60, Stored: true, Collapsed: true}, "edge; fwd=stale; fwd-status=304; ttl=60; stored; collapsed"},
		{Outcome{Fwd: FwdURIMiss, Detail: "private"}, "edge; fwd=uri-miss; detail=private"},
	} {
		if got := string(tt.in.AppendStatus(nil, "edge")); got != tt.want {
			t.Errorf("got %s, want %s", got, tt.want)
		}
	}
}

// Any input is encoded as one valid structured field string.
func FuzzAppendSFString(f *testing.F) {
	f.Add(`a"b\c`)
	f.Fuzz(func(t *testing.T, s string) {
		got := string(appendSFString(nil, s))
		if _, err := httpsfv.UnmarshalItem([]string{got}); err != nil || strings.ContainsAny(got, "\r\n\x00\x7f") {
			t.Errorf("%q is %q", s, got)
		}
	})
}
