// Package credential says which cookies and headers may identify a visitor. It knows only their names, so it is
// careful: a name that it does not know costs a hit, and never gives a wrong response. Hits on pages ask, so nothing
// here allocates.
package credential

import (
	"cmp"
	"iter"
	"math/bits"
	"strings"
)

// Nameless stands for the name of a cookie that has none.
const Nameless = "<nameless>"

// UnknownCookies yields the names in the value of a Cookie header that are not among harmlessCookies. It omits a cookie
// whose value is empty, as after a logout.
func UnknownCookies(header string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for header != "" {
			var pair string
			pair, header, _ = strings.Cut(header, ";")
			name, value, named := strings.Cut(trimBlanks(pair), "=")
			if !named || name == "" {
				name, value = Nameless, cmp.Or(value, name)
			}
			name = trimBlanks(name)
			if value != "" && !isHarmlessCookie(name) && !yield(name) {
				return
			}
		}
	}
}

// trimBlanks is a quicker strings.Trim(text, " \t").
func trimBlanks(text string) string {
	for text != "" && (text[0] == ' ' || text[0] == '\t') {
		text = text[1:]
	}
	for text != "" && (text[len(text)-1] == ' ' || text[len(text)-1] == '\t') {
		text = text[:len(text)-1]
	}
	return text
}

func isHarmlessCookie(name string) bool {
	return harmlessCookies.has(strings.TrimPrefix(strings.TrimPrefix(name, "__Host-"), "__Secure-"))
}

// IsHeader reports whether a header, whose name is in lower case, may identify a visitor: the name has a telling word,
// or begins with X- and is not among harmlessHeaders.
func IsHeader(name string) bool {
	if HasTellingWord(name) {
		return true
	}
	// CGI gives an application X_Name and X.Name as X-Name.
	isExtension := len(name) > 2 && name[0] == 'x' && (name[1] == '-' || name[1] == '_' || name[1] == '.')
	return isExtension && !harmlessHeaders.has(name)
}

// IsGuestsHeader reports whether guests send this credential header too. Like a harmless cookie, such a header may use
// a guest's response, but never permits sharing a response.
func IsGuestsHeader(name string) bool {
	switch name {
	case "csrf-token", "x-csrf-token", "x-csrftoken", "xsrf-token", "x-xsrf-token", "x-xsrftoken",
		"requestverificationtoken", "x-aws-waf-token":
		return true
	}
	return false
}

// tellingWords are the parts of a header's name that suggest a credential. There is room for 32 words. Stored digests
// depend on them; see route.SharingLimits.
var tellingWords = [...]struct {
	text  string
	atEnd bool // the name must end with the word
}{
	{text: "auth"}, {text: "identity"}, {text: "jwt"}, {text: "key", atEnd: true}, {text: "logged"}, {text: "login"},
	{text: "oidc"}, {text: "passw"}, {text: "principal"}, {text: "remember"}, {text: "secret"}, {text: "sess"},
	{text: "sid", atEnd: true}, {text: "tenant"}, {text: "token"}, {text: "user"},
}

// wordsByStart has a bit for each of tellingWords that may begin with two bytes, so that a name is read only once.
var wordsByStart = func() (table [32][32]uint32) {
	for i, word := range tellingWords {
		table[word.text[0]%32][word.text[1]%32] |= 1 << i
	}
	return table
}()

// HasTellingWord reports whether a header's name, in lower case, is like X-API-Key, Private-Token or Remote-User.
func HasTellingWord(name string) bool {
	switch name {
	case "accept", "accept-encoding", "accept-language", "cache-control", "connection", "cookie", "host",
		"if-modified-since", "if-none-match", "priority", "referer", "sec-ch-ua", "sec-ch-ua-mobile",
		"sec-ch-ua-platform", "sec-fetch-dest", "sec-fetch-mode", "sec-fetch-site", "upgrade-insecure-requests":
		return false // this only saves time
	case "user-agent", "sec-fetch-user", "x-playback-session-id", "cmcd-session", "npm-auth-type", "npm-session",
		"x-nuget-session-id":
		return false // browsers, players and package managers send these for everybody
	}
	for i := 0; i+1 < len(name); i++ {
		for candidates := wordsByStart[name[i]%32][name[i+1]%32]; candidates != 0; candidates &= candidates - 1 {
			word := &tellingWords[bits.TrailingZeros32(candidates)]
			if rest, found := strings.CutPrefix(name[i:], word.text); found && (!word.atEnd || rest == "") {
				return !strings.HasSuffix(name, "-user-agent")
			}
		}
	}
	return false
}
