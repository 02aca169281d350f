// Package credential guesses from the name of a header or cookie whether it identifies a client. A match makes edge
// more careful, so a wrong one costs only a hit. Hits on pages ask, so nothing here allocates.
package credential

import (
	"math/bits"
	"slices"
	"strings"
)

// nameKinds is a set of the kinds of names to which a word applies.
type nameKinds uint8

const (
	headerNames nameKinds = 1 << iota
	cookieNames
	allNames = headerNames | cookieNames
)

// credentialWords is the one list of the parts of names that suggest a credential. It has room for 32 words.
var credentialWords = [...]struct {
	text  string
	kinds nameKinds
	atEnd bool // the name must end with the word
}{
	{text: "auth", kinds: allNames},
	{text: "identity", kinds: allNames},
	{text: "jwt", kinds: allNames},
	{text: "logged", kinds: allNames},
	{text: "login", kinds: allNames},
	{text: "oidc", kinds: allNames},
	{text: "passw", kinds: allNames},
	{text: "remember", kinds: allNames},
	{text: "secret", kinds: allNames},
	{text: "sess", kinds: allNames},
	{text: "sid", kinds: allNames, atEnd: true},
	{text: "token", kinds: allNames},

	// Many cookies of analytics have these words.
	{text: "key", kinds: headerNames, atEnd: true},
	{text: "principal", kinds: headerNames},
	{text: "tenant", kinds: headerNames},
	{text: "user", kinds: headerNames},

	{text: "aspnetcore.cookies", kinds: cookieNames},
	{text: "prerender_bypass", kinds: cookieNames}, // the draft mode of Next.js
}

// guestsCookieWords is the one list of the parts of names that guests have too: those of forms, analytics, payment
// and firewalls. Such a name may use a guest's response, but the list never permits sharing a response to it.
var guestsCookieWords = [...]string{
	"csrf", "xsrf", "verificationtoken", "callback-url",
	"_hj", "_uet", "_pin_unauth", "ab.storage.", "ai_session", "intercom", "pys_", "sbjs_", "ttcsid",
	"__stripe_", "aws-waf-",
}

// wordsByStart has a bit for each of credentialWords that may begin with two bytes, so that a name is read only once.
var wordsByStart = func() (table [32][32]uint32) {
	for i, word := range credentialWords {
		table[word.text[0]%32][word.text[1]%32] |= 1 << i
	}
	return table
}()

// IsHeader reports whether a header's name, in lower case, is like X-API-Key, X-Session-Id or Remote-User.
func IsHeader(name string) bool {
	switch name {
	case "accept", "accept-encoding", "accept-language", "cache-control", "connection", "cookie", "host",
		"if-modified-since", "if-none-match", "priority", "referer", "sec-ch-ua", "sec-ch-ua-mobile",
		"sec-ch-ua-platform", "sec-fetch-dest", "sec-fetch-mode", "sec-fetch-site", "upgrade-insecure-requests":
		return false // this only saves time
	case "user-agent", "sec-fetch-user", "x-playback-session-id", "cmcd-session", "npm-auth-type", "npm-session",
		"x-nuget-session-id":
		return false // browsers, players and package managers send these for everybody
	}
	return hasCredentialWord(name, headerNames) && !strings.HasSuffix(name, "-user-agent")
}

// IsLoginCookie reports whether a cookie's name is like that of a login.
func IsLoginCookie(name string) bool {
	return hasCredentialWord(name, cookieNames) && !GuestsHaveName(name)
}

// MayHaveLoginCookie reports false if no name in the value of a Cookie header is like that of a login. It is quicker than
// parsing the header.
func MayHaveLoginCookie(header string) bool {
	for header != "" {
		equals := strings.IndexByte(header, '=')
		if equals < 0 {
			return false
		}
		end := equals
		for end > 0 && (header[end-1] == ' ' || header[end-1] == '\t') {
			end--
		}
		if hasCredentialWord(header[:end], cookieNames) {
			return true
		}
		semicolon := strings.IndexByte(header[equals:], ';')
		if semicolon < 0 {
			return false
		}
		header = header[equals+semicolon+1:]
	}
	return false
}

// GuestsHaveName reports whether guests send a cookie or header of this name too, as they do X-CSRF-Token.
func GuestsHaveName(name string) bool {
	for i := range len(name) {
		if slices.ContainsFunc(guestsCookieWords[:], func(word string) bool { return beginsWith(name[i:], word) }) {
			return true
		}
	}
	return false
}

func hasCredentialWord(name string, kind nameKinds) bool {
	for i := 0; i+1 < len(name); i++ {
		for candidates := wordsByStart[name[i]%32][name[i+1]%32]; candidates != 0; candidates &= candidates - 1 {
			word := &credentialWords[bits.TrailingZeros32(candidates)]
			if word.kinds&kind != 0 && beginsWith(name[i:], word.text) && (!word.atEnd || i+len(word.text) == len(name)) {
				return true
			}
		}
	}
	return false
}

// beginsWith reports whether text begins with word, in any case.
func beginsWith(text, word string) bool {
	return len(text) >= len(word) && text[0]%32 == word[0]%32 && strings.EqualFold(text[:len(word)], word)
}
