package view

import (
	"testing"

	"edgecdn/internal/reason"
)

func TestTenantReadsOnlyListedTexts(t *testing.T) {
	for text, want := range map[string]string{
		"":                                "",
		"not authorised by origin other":  "not authorised",
		"a new text about /etc/edge/file": Hidden,
		"address not allowed by other":    Hidden,
		"two\nlines":                      Hidden,

		"status 404, a new text (cookie a)":                 "status 404, (hidden) (cookie a)",
		"not stored last time (status 503), 1m3s ago":       "not stored last time (status 503), 1m3s ago",
		"not stored last time (new), 3s ago, as seen on n1": "not stored last time ((hidden)), 3s ago, as seen on n1",

		"not stored last time (cache.bypass is set at a (b).yaml:3), 3s ago": "not stored last time (" +
			"cache.bypass is set), 3s ago",
	} {
		checkEqual(t, text, ReasonForTenant(text), want)
	}
	n := NodeExplanation{
		Action: "fetches from origin other", Note: "see other", Target: "/other/?key=secret",
		Image: "WebP: not made yet; the last attempt failed: fork/exec /opt/other/edge",
	}
	own := n.forTenant(Tenant{Covers: func(string) bool { return true }})
	checkEqual(t, "action, note and target", own.Action+own.Note+own.Target, Hidden)
	checkEqual(t, "image", own.Image, "WebP: not made yet; the last attempt failed")
}

func TestTenantReadsEveryReasonOfTheCache(t *testing.T) {
	for r := range reason.All {
		d := diagnosis{cause: r.String(), vary: "Accept, Origin", credential: "cookie id", status: 404}
		for _, text := range []string{d.reason(), "not stored last time (" + d.withStatus(d.reason()) + "), 2s ago"} {
			checkEqual(t, r.String(), ReasonForTenant(text), text)
		}
	}
}
