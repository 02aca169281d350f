package message

import (
	"net/netip"
	"testing"

	"go.yaml.in/yaml/v4"

	"edgecdn/internal/trace"
	"edgecdn/request/route"
)

// requestWith returns a request to the second name of a host with these settings.
func requestWith(t *testing.T, settings string) *Request {
	t.Helper()
	var host route.Host
	if err := yaml.Unmarshal([]byte("{names: [a.test, b.test], origin: o, "+settings+"}"), &host); err != nil {
		t.Fatal(err)
	}
	table, err := route.NewTable([]route.Host{host})
	if err != nil {
		t.Fatal(err)
	}
	r := &Request{Scheme: "https", Host: "b.test", Target: "/p?q=1", Country: "DE", Client: netip.MustParseAddrPort("[::ffff:192.0.2.1]:1"),
		Fields: parseFields("x-in: \t<in> "), Outcome: Outcome{Hit: true}, Trace: new(trace.Trace)}
	r.Trace.Start("id1")
	if r.Route, err = table.Match(r.Host, r.Target); err == nil {
		r.Route, err = r.Route.Apply(&route.Request{Method: "GET", Host: r.Host, Target: r.Target})
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestHeaderRules(t *testing.T) {
	const given = "x-a: 1|x-b: 2|x-a: 3"
	for rules, result := range map[string]string{
		`{}`:                                         given,
		`{remove: [X-A]}`:                            "x-b: 2",
		`{set: {X-A: new}}`:                          "x-b: 2|x-a: new",
		`{add: {X-A: new}}`:                          given + "|x-a: new",
		`{default: {X-A: new, X-C: new}}`:            given + "|x-c: new",
		`{default: {X-A: new}, remove: ["x-*"]}`:     "x-a: new",
		`{set: {X-A: "{header.X-Missing}"}}`:         "x-b: 2",
		`{set: {X-A: "{header.X-In}", X-B: "{id}"}}`: "x-a: <in>|x-b: id1",
		`{add: {X-C: "{client} {country} {scheme}://{host}{path} {query}."}}`: given + "|x-c: 192.0.2.1 DE https://b.test/p q=1.",
	} {
		r := requestWith(t, "request: "+rules)
		want(t, "request: "+rules, formatFields(ApplyRequestRules(parseFields(given), r, r.Target, false)), result)
		want(t, "response: "+rules, formatFields(ApplyResponseRules(parseFields(given), requestWith(t, "response: "+rules))), result)
	}
}

func TestResponseRulesReadTheOriginalHeaders(t *testing.T) {
	r := requestWith(t, `response: {remove: [X-A], set: {X-B: "{response.X-A} {cache}"}}`)
	want(t, "headers", formatFields(ApplyResponseRules(parseFields("x-a: 1"), r)), "x-b: 1 hit")
}

func TestClientCannotChooseTheHostOfAResponseThatNamesShare(t *testing.T) {
	r := requestWith(t, `request: {set: {X-Host: "{host}{path}"}}, cache: {key: {host: false}}`)
	want(t, "a shared fetch", formatFields(ApplyRequestRules(nil, r, "/rewritten", false)), "x-host: a.test/rewritten")
	want(t, "a passed request", formatFields(ApplyRequestRules(nil, r, "/rewritten", true)), "x-host: b.test/rewritten")
}

func TestOwnResponsesGetOnlySecurityRules(t *testing.T) {
	r := requestWith(t, `response: {set: {X-Frame-Options: DENY, X-Other: a}, remove: [X-A]}`)
	want(t, "headers", formatFields(ApplySecurityRules(parseFields("x-a: 1"), r)), "x-a: 1|x-frame-options: DENY")
}

func TestTemporaryBypassOverridesOnlyCachingRules(t *testing.T) {
	const given = "cache-control: max-age=1|cdn-cache-control: max-age=2"
	for _, c := range []struct {
		rule   string
		bypass bool
		want   string
	}{
		{"Cache-Control: public", false, "cdn-cache-control: max-age=2|cache-control: public"},
		{"Cache-Control: no-store", true, "cache-control: no-store|cache-control: private"},
		{"CDN-Cache-Control: public", true, "cache-control: max-age=1|cache-control: private"},
		{"X-A: a", true, given + "|x-a: a"},
	} {
		r := requestWith(t, "response: {set: {"+c.rule+"}}")
		r.Route.BypassIsTemporary = c.bypass
		want(t, c.rule, formatFields(ApplyResponseRules(parseFields(given), r)), c.want)
	}
}

func TestFixedBodyEscapesOnlyPlaceholders(t *testing.T) {
	for text, body := range map[string]string{"<p>": "<p>", "<p>{header.X-In}": "<p>&lt;in&gt;"} {
		r := requestWith(t, `rules: [{when: {path: [/p]}, respond: {status: 200, type: text/html, text: "`+text+`"}}]`)
		want(t, text, r.FixedBody(r.Route.Respond), body)
	}
}

func TestPlaceholdersAreExpandedOnce(t *testing.T) {
	const sent = "{client} {header.X-Secret}"
	r := requestWith(t, `request: {set: {X-A: "{header.X-In}"}}, rules: [{when: {path: [/p]}, respond: {status: 200, text: "{header.X-In}"}}]`)
	r.Fields = parseFields("x-in: " + sent + "|x-secret: s")
	want(t, "a header", formatFields(ApplyRequestRules(nil, r, r.Target, true)), "x-a: "+sent)
	want(t, "a fixed body", r.FixedBody(r.Route.Respond), sent)
}
