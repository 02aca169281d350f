package cachekey

import (
	"strings"
	"testing"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestOtherSpellingsOfKeyCookiesSplitTheKey(t *testing.T) {
	for _, only := range []bool{false, true} {
		rt := &route.Route{Cookies: route.CookiePatterns{Include: []string{"logged_in_*"}}}
		rt.Key.Cookies, rt.Key.Only = []string{"my_session"}, &only
		r := &message.Request{Route: rt, Target: "/"}
		guest, buffer := string(Append(nil, r)), make([]byte, 0, 256)
		for cookie, splits := range map[string]bool{
			"my.session=x": true, "my session=x": true, "my[session=x": true, "MY_Session=x": true, "my%5Fsession=x": true,
			"logged.in.1=x": true, "LOGGED_IN_1=x": true,
			"_ga=x": false, "my-session=x": false, "my_session2=x": false, "ASP.NET=x": false, "%=x": false, "=x": false,
		} {
			r.Fields = []message.Field{{"cookie", cookie}}
			if got := string(Append(nil, r)) != guest; got != (splits && !only) {
				t.Errorf("%s with only=%v: own key is %v", cookie, only, got)
			}
			if n := testing.AllocsPerRun(20, func() { Append(buffer, r) }); n != 0 {
				t.Errorf("%s takes %v allocations", cookie, n)
			}
		}
	}
}

func TestUnrelatedCookieWithALongNameAllocatesNothing(t *testing.T) {
	r := keyed(t, route.Key{Cookies: []string{"session"}}, "/", "cookie: "+strings.Repeat("x", 4000)+"=1")
	buffer := make([]byte, 0, 256)
	if n := testing.AllocsPerRun(100, func() { Append(buffer, r) }); n != 0 {
		t.Errorf("got %v allocations, want 0", n)
	}
}
