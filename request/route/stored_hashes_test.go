package route

// These hashes outlive a process: nodes store them, or keep them in cache keys. Each value is what release 0.10 computes.

import (
	"encoding/json"
	"testing"
)

const keepStoredValues = `give a new field the tag json:",omitzero", and rename, retype or move no field`

// everyCondition matches the request of get("/a?q", "x-a", "1", "cookie", "c=1"). It is not extended for new keys.
var everyCondition = Conditions{
	Path: []string{"/a"}, Methods: []string{"GET"}, Scheme: "https", Query: []string{"q"}, Headers: []string{"X-A"},
	Cookies: []string{"c"}, Clients: []string{"192.0.2.0/24"}, Countries: []string{"DE"}, Ports: []int{443},
}

// If an upgrade changes this hash, a node that reaches no majority refuses its restricted sites.
func TestRestrictionsHashIsStable(t *testing.T) {
	host := Host{ClientCA: "ca.pem",
		Access: Access{Allow: []string{"192.0.2.0/24"}, Users: map[string]string{"bob": "hash"}, Realm: "team"},
		Routes: []Path{{"/links/*", Policy{Access: Access{Signed: &Signed{Secrets: []string{"k"}}}}}},
		Rules: []Rule{
			{When: When{Conditions: everyCondition}, Policy: loginPolicy},
			{When: When{Not: everyCondition}, Access: Access{Signed: &Signed{Prefix: "/token"}}},
		}}
	const want = "5970dde48b532e7c1b9aa8c696d420c18deae17ccd8639667dee807a5aa97907"
	if got := hashRestrictions(&host); got != want {
		t.Errorf("the hash is %s, want %s: %s", got, want, keepStoredValues)
	}
}

// If an upgrade changes this hash, all published files are misses, and old and new nodes share none.
func TestAccessKeyIsStable(t *testing.T) {
	cfg := simpleHost(Published, "*")
	cfg.Rewrite = &Rewrite{AddPrefix: "/site"}
	cfg.Fallback = Fallback{Origins: []string{"web"}, Statuses: []int{404}, Rewrite: &Rewrite{To: "/index.php"}}
	cfg.Routes = []Path{{"/team/*", loginPolicy}}
	cfg.Rules = []Rule{{When: whenPath("*.php"), Respond: &Respond{Status: 404}}}
	const want = "so617ntxp0kh"
	if got := apply(t, newTable(t, cfg), get("/")).AccessKey(); got != want {
		t.Errorf("the key is %s, want %s: %s", got, want, keepStoredValues)
	}
}

// If an upgrade changes this hash, whatever was stored under a rule is a miss.
func TestRulesKeyIsStable(t *testing.T) {
	host := simpleHost("web", "*")
	when := When{Conditions: everyCondition, Not: Conditions{Ports: []int{80}}}
	host.Rules = []Rule{{When: when, Origin: "other"}}
	request := get("/a?q", "x-a", "1", "cookie", "c=1")
	const want = "48cb4691d97b2009"
	if got := apply(t, newTable(t, host), request).RulesKey; got != want {
		t.Errorf("the key is %s, want %s: When.text must not change for existing conditions", got, want)
	}
}

// If an upgrade reads other key rules from its data directory than were saved, it discards the host's responses.
func TestSavedKeyRulesAreStable(t *testing.T) {
	key := URLKey{Host: new(false), Allow: &[]string{"a"}, Deny: &[]string{"b"}, Sort: new(true)}
	rules := KeyRules{{Names: []string{"a.test"}, URLKey: key, Paths: []PathKeys{{Path: "/a"}}, Since: KeysSince{All: 1}}}
	const want = `[{"Names":["a.test"],"Host":false,"Allow":["a"],"Deny":["b"],"Sort":true,` +
		`"Paths":[{"Path":"/a"}],"Since":{"All":1,"Queries":0}}]`
	got, err := json.Marshal(rules)
	if err != nil || string(got) != want {
		t.Errorf("the rules are saved as %s (%v), want %s: %s", got, err, want, keepStoredValues)
	}
}
