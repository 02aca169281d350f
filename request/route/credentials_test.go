package route

import (
	"strings"
	"testing"
)

func TestUnsafePoliciesAreRefused(t *testing.T) {
	secrets := []string{"k"}
	for want, p := range map[string]Policy{
		"users: is empty":         {Access: Access{Users: map[string]string{}}},
		"htpasswd -nB":            {Access: Access{Users: map[string]string{"a": "plain"}}},
		"no such file":            {Access: Access{UsersFile: "missing"}},
		"no effect without users": {Access: Access{Realm: "Staff"}},
		"ask.origin: is missing":  {Access: Access{Ask: &Ask{}}},
		"cannot be copied":        {Access: Access{Ask: &Ask{Origin: "a", Copy: []string{"Content-Length"}}}},
		"secret_file: is missing": {Access: Access{Signed: &Signed{}}},
		"none of them empty":      {Access: Access{Signed: &Signed{Secrets: []string{""}}}},
		"has no {secret}":         {Access: Access{Signed: &Signed{Secrets: secrets, Hash: "md5"}}},
		"has no {expires}":        {Access: Access{Signed: &Signed{Secrets: secrets, Text: "{path}", Expires: "query.e"}}},
		"unknown placeholder":     {Access: Access{Signed: &Signed{Secrets: secrets, Text: "{uri}"}}},
		"signs no part":           {Access: Access{Signed: &Signed{Secrets: secrets, Text: "$secure_link_expires$uri {secret}"}}},
		"without duplicates":      {Fallback: Fallback{Origins: []string{"a", "b", "a"}}},
		"200 is not an error":     {Fallback: Fallback{Statuses: []int{200}}},
		`"3xx" is not an error`:   {Fallback: Fallback{Pages: map[string]string{"3xx": "a"}}},
	} {
		p.Origin = "web"
		if _, err := NewTable([]Host{{Names: []string{"*"}, Policy: p}}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func TestRewriteCannotLeaveItsPrefix(t *testing.T) {
	host := simpleHost("web", "*")
	host.Rules = []Rule{{When: whenPath("/img/*.jpg"), Rewrite: &Rewrite{To: "/public/{1}/full"}}}
	r, _ := newTable(t, host).Match("a", "/")
	for target, want := range map[string]error{"/img/...jpg": ErrAmbiguous, "/img/%2e%2E.jpg": ErrAmbiguous, "/img/a...jpg?..": nil} {
		if _, err := r.Apply(get(target)); err != want {
			t.Errorf("%s: %v", target, err)
		}
	}
}
