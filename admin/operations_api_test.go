package admin

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"edgecdn/cluster"
	"edgecdn/request/measure"
)

func testOperations(file string) *Operations {
	facts, _ := cluster.OpenLocalFacts("a", file)
	return &Operations{Measures: measure.Open(facts), Serves: func(host string) bool { return host != "typo.example" }, TestWebhook: func(context.Context) error { return nil }}
}

func TestOperationsAPI(t *testing.T) {
	n := &fakeNode{purges: &purgesFake{}}
	s, token, _ := newTestServer(t, n)
	backend := s.sources.Operations()
	shop := addToken(t, s, Token{Name: "shop", Scopes: []string{"measures"}, Hosts: []string{"*.shop.example"}})
	expect := func(token, route, body string, status int, want string) {
		t.Helper()
		method, path, _ := strings.Cut(route, " ")
		if w := s.do(testRequest{method: method, path: path, body: body, authorization: "Bearer " + token}); w.Code != status || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s %s: got %d %s, want %d with %s", route, body, w.Code, w.Body, status, want)
		}
	}
	const order, list, test = "POST /v1/measures", "GET /v1/measures", "POST /v1/notify/test"
	expect(token, order, `{"kind":"block","client":" 192.0.2.9 ","for":"1h","dry_run":true}`, 200, `"192.0.2.9"`)
	expect(token, order, `{"kind":"block","for":"1h","dry_run":true}`, 400, "needs an address")
	expect(shop, order, `{"kind":"block","client":"192.0.2.9","for":"1h","dry_run":true}`, 403, "all hosts")
	expect(token, list, "", 200, `"measures": []`)
	expect(token, order, `{"kind":"block","client":"192.0.2.1","for":"1h"}`, 200, "192.0.2.1")
	expect(token, order, `{"kind":"bypass","host":"a.example","for":"1h"}`, 200, "a.example")
	expect(token, "GET /v1/status", "", 200, "192.0.2.1")
	expect(shop, list, "", 200, "[]")
	expect(shop, order, `{"kind":"block","client":"192.0.2.1","end":true}`, 403, "all hosts")
	expect(shop, order, `{"kind":"bypass","host":"a.example","end":true}`, 403, "a.example")
	expect(shop, order, `{"kind":"maintenance","host":"WWW.shop.example.:8443","for":"1h"}`, 200, `"www.shop.example"`)
	expect(shop, order, `{"kind":"maintenance","host":"www.shop.example","end":true}`, 200, "[]")
	expect(shop, order, `{"kind":"maintenance","host":"www.shop.example","end":true}`, 404, "no such measure")
	expect(token, order, `{"kind":"bypass","host":"typo.example","for":"1h"}`, 404, "does not serve")
	expect(token, order, `{"kind":"block","client":"192.0.2.1","for":"1h","hosts":"a.example"}`, 400, "hosts")

	const another = `{"kind":"block","client":"192.0.2.2","for":"1h"}`
	for i := range 254 {
		backend.Measures.Put(measure.Measure{Kind: measure.Block, Agent: fmt.Sprint(i), Expires: time.Now().Add(time.Hour)}, false)
		if i == 128 {
			expect(shop, order, `{"kind":"bypass","host":"www.shop.example","for":"1h"}`, 409, "a token with hosts")
		}
	}
	expect(token, order, another, 409, "256")
	*backend = *testOperations(filepath.Join(os.DevNull, "facts"))
	expect(token, order, another, 500, "is active but could not be saved")
	expect(token, list, "", 200, "192.0.2.2")

	expect(token, test, "", 200, "missing")
	backend.TestWebhook = func(context.Context) error { return errors.New("returned 404") }
	expect(token, test, "", 409, "returned 404")

	audit, _ := os.ReadFile(filepath.Join(s.sources.DataDir, AuditFile))
	for _, want := range []string{`"block 192.0.2.1 on all hosts for 1h","status":200`, `"end bypass on a.example","status":403`, `test notification","status":409`} {
		if !strings.Contains(string(audit), want) {
			t.Errorf("want %s in the audit log:\n%s", want, audit)
		}
	}
	n.purges = nil
	for _, route := range []string{order, list, test} {
		expect(token, route, "", 503, "")
	}
}
