// Package reason lists why a request was not a plain hit, and what the cache and an operator can do about it.
//
// Tokens appear in Cache-Status, logs, metrics, history and messages between nodes, so they never change.
package reason

import (
	"path"
	"regexp"
	"strings"
)

// A Reason is a row of table.go, or a token from another node.
type Reason struct {
	token      string
	mark       Mark
	withdrawal Withdrawal
	traits     Trait
}

// Mark says which hit-for-miss mark follows a response that was not stored.
type Mark uint8

// The kinds of mark.
const (
	NoMark      Mark = iota
	ErrorMark        // as after a 5xx
	RenewedMark      // a response's header shows whether the reason still holds, so it renews or clears the mark
	ClearedMark      // it is not renewed, and a storable header clears it
	BodyMark         // a header may not show the reason, so a passed response neither renews nor clears the mark
)

// Withdrawal says whether a response suggests that the stale one for its URL is obsolete.
type Withdrawal uint8

// The kinds of withdrawal.
const (
	ByStatus       Withdrawal = iota // only if its status is a refusal
	ByHiddenStatus                   // it replaces a 4xx whose status is no longer known
	MayWithdraw                      // also as a 2xx for a guest
	KeepsStored                      // never
)

// A Trait is a property that only some reasons have.
type Trait uint8

// The traits.
const (
	Shareable    Trait = 1 << iota // the origin allows sharing, so the client's own request would get the same
	Cacheable                      // another fetch may store the response
	OriginFailed                   // the response stands in for one that the origin did not give
	SentToPeers                    // another node cannot tell from the header that it must not store the response
	LacksTTL                       // a TTL from the configuration would help
	SparesGuests                   // it follows from the request's credentials, so a guest's response may be stored
)

type row struct {
	reason Reason
	text   string
	remedy string // Markdown for docs/guides/not-cached.md; it must also make sense without that page
}

// table has the rows by token. It does not change after the package is initialised.
var table = map[string]row{}

func addToTable(token string, mark Mark, withdrawal Withdrawal, traits Trait, text, remedy string) Reason {
	if _, taken := table[token]; taken {
		panic("two reasons have the token " + token)
	}
	r := Reason{token, mark, withdrawal, traits}
	table[token] = row{r, text, remedy}
	return r
}

// Parse returns the reason with a token. An unknown one, as from a later release, acts like NoStore.
func Parse(token string) Reason {
	if known, ok := table[token]; ok || token == "" {
		return known.reason
	}
	unknown := NoStore
	unknown.token = token
	return unknown
}

// All yields the reasons of this release, in no order.
func All(yield func(Reason) bool) {
	for _, known := range table {
		if !yield(known.reason) {
			return
		}
	}
}

// String returns the token, or "" for None.
func (r Reason) String() string { return r.token }

// Text describes the reason to operators. It is "" if they see only the token.
func (r Reason) Text() string { return table[r.token].text }

var markdownLink = regexp.MustCompile(`\[([^]]+)\]\(([^)]+)\)`)

// Remedy tells operators in plain text how to get hits. It is "" if Text is.
func (r Reason) Remedy() string {
	remedy := table[r.token].remedy
	for _, link := range markdownLink.FindAllStringSubmatch(remedy, -1) {
		remedy = strings.Replace(remedy, link[0], link[1]+" ("+path.Join("docs/guides", link[2])+")", 1)
	}
	return strings.NewReplacer("`", "", "**", "").Replace(remedy)
}

// Mark returns the kind of mark that the reason sets.
func (r Reason) Mark() Mark { return r.mark }

// Withdrawal returns when the reason may withdraw a stored response.
func (r Reason) Withdrawal() Withdrawal { return r.withdrawal }

// Has reports whether the reason has a trait.
func (r Reason) Has(t Trait) bool { return r.traits&t != 0 }
