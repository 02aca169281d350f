package message

import (
	"strings"
	"testing"

	"github.com/dunglas/httpsfv"

	"edgecdn/internal/reason"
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
		{Outcome{Fwd: FwdURIMiss, Detail: reason.Private}, "edge; fwd=uri-miss; detail=private"},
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

func TestKeyIsEscapedInCacheStatus(t *testing.T) {
	o := Outcome{Key: "\x1f ~\x7f\"\\\xc3"}
	want(t, "status", string(o.AppendStatus(nil, "edge")), `edge; key="%1F ~%7F\"\\%C3"`)
}

func TestOutcomeToken(t *testing.T) {
	for token, o := range map[string]Outcome{"none": {}, "hit": {Hit: true, Fwd: FwdStale}, "stale": {Fwd: FwdStale}} {
		want(t, "token", o.Token(), token)
	}
}

func TestOnlyASuccessfulFetchIsShared(t *testing.T) {
	shared := Outcome{Collapsed: true, HasTTL: true}
	want(t, "status 499", shared.SharedFetch(499), true)
	want(t, "status 500", shared.SharedFetch(500), false)
	for _, o := range []Outcome{{Collapsed: true}, {HasTTL: true}, {Collapsed: true, HasTTL: true, Detail: reason.StaleIfError}} {
		if o.SharedFetch(200) {
			t.Errorf("%+v is a shared fetch, want none", o)
		}
	}
}
