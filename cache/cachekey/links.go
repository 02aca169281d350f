package cachekey

// links.go recognises signed links, such as presigned URLs, which the origin may refuse later. The parameters
// that edge verifies itself are not in the key.

import (
	"strings"

	"edgecdn/internal/target"
	"edgecdn/request/message"
)

// IsSignedLink reports whether r's key has a parameter with a signature or an expiry.
func IsSignedLink(r *message.Request) bool {
	return r.Query() != "" && HasLinkParameter(message.UnsafeString(AppendURL(nil, r)))
}

// HasLinkParameter is IsSignedLink for the text of a key.
func HasLinkParameter(key string) bool {
	url, _, _ := strings.Cut(key, "\n")
	_, query, _ := strings.Cut(url, "?")
	for query != "" {
		var parameter string
		parameter, query, _ = strings.Cut(query, "&")
		name, _, _ := strings.Cut(parameter, "=")
		if isLinkParameter(target.Canonical(name)) { // after a stray "%", a key keeps an escape
			return true
		}
	}
	return false
}

func isLinkParameter(name string) bool {
	return strings.EqualFold(name, "sig") || strings.EqualFold(name, "signature") ||
		hasSuffixFold(name, "-signature") || hasSuffixFold(name, "expires")
}

func hasSuffixFold(s, suffix string) bool {
	return len(s) >= len(suffix) && strings.EqualFold(s[len(s)-len(suffix):], suffix)
}
