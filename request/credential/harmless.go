package credential

// harmless.go lists the names that identify no member. Each list has fewer than 80 entries, and only names that a
// large vendor documents. A * stands for any text. Keep it narrow: _ga* would also match _gallery_session.

import "strings"

// harmlessCookies only permit a hit. A response to them is still shared only if the origin permits that.
var harmlessCookies = newNameTable(
	// Analytics and advertising
	"_ga", "_ga_*", "_gac_*", "_gat", "_gat_*", "_gcl_*", "_gid", "__utm*", "__gads", "__gpi", "__eoi", // Google
	"_clck", "_clsk", "_uetsid*", "_uetvid*", "ai_session", "ai_user", // Microsoft
	"_fbc", "_fbp", "_ttp", "_tt_enable_cookie", "ttcsid*", "_pin_unauth", // Meta, TikTok, Pinterest
	"__hssc", "__hssrc", "__hstc", "hubspotutk", "AMCV_*", "AMCVS_*", // HubSpot, Adobe
	"_hjSession*", "_pk_*", "_ym_*", "_dd_s", "ajs_*", // Hotjar, Matomo, Yandex, Datadog, Segment
	"mp_*_mixpanel", "ph_*_posthog", "intercom-*", "ab.storage.*", "sbjs_*", "pys_*", // the last two in WordPress
	// Consent
	"Optanon*", "CookieConsent", "cookieconsent_status", "cookieyes-consent", "cookielawinfo-*", "cmplz_*",
	"borlabs-cookie", "didomi_token", "_iub_cs-*", "euconsent-v2", "usprivacy", "FCCDCF", "FCNEC",
	// Payment, firewalls and load balancers
	"__stripe_*", "__cf_bm", "__cflb", "_cfuvid", "cf_clearance", "aws-waf-token", "AWSALB", "AWSALBCORS",
	// CSRF, and the sign-in form of Auth.js
	"csrftoken", "csrfToken", "csrf_token", "csrf_cookie_name", "CSRF-TOKEN", "XSRF-TOKEN", "_csrf", "_csrf-*", "_xsrf",
	"_gorilla_csrf", "__RequestVerificationToken*", ".AspNetCore.Antiforgery.*",
	"authjs.csrf-token", "authjs.callback-url", "next-auth.csrf-token", "next-auth.callback-url",
)

// harmlessHeaders are no credentials, unless they have a telling word too, as X-Forwarded-User has.
var harmlessHeaders = newNameTable(
	// edge drops or sets these.
	"x-forwarded*", "x-real-ip", "x-client-ip", "x-cluster-client-ip", "x-request-id", "x-original-url",
	"x-original-host", "x-rewrite-url", "x-host", "x-scheme", "x-url-scheme", "x-http-*-override", "x-http-method",
	"x-method-override",
	// Load balancers and CDNs
	"x-amzn-trace-id", "x-amzn-tls-*", "x-amz-cf-id", "x-cloud-trace-context", "x-azure-ref", "x-azure-clientip",
	"x-azure-socketip", "x-azure-fdid", "x-azure-requestchain", "x-azure-ja4-fingerprint", "x-appgw-trace-id",
	"x-arr-log-id", "x-envoy-*", "x-original-forwarded-for", "x-original-uri", "x-request-start", "x-varnish",
	"x-timer", "x-akamai-config-log-detail", "x-bluecoat-via",
	// Tracing
	"x-b3-*", "x-correlation-id", "x-datadog-*", "x-newrelic-id",
	// Browsers, frameworks, players and package managers
	"x-requested-with", "x-moz", "x-purpose", "x-sec-purpose", "x-turbo-request-id", "x-nextjs-data", "x-deployment-id",
	"x-sveltekit-*", "x-apollo-operation-*", "x-playback-session-id", "x-unity-version", "x-amz-user-agent",
	"x-nuget-session-id", "x-nuget-*-version",
)

// A namePattern is a name, or the two ends of the names that an entry with * matches.
type namePattern struct {
	prefix, suffix string
	hasStar        bool
}

// A nameTable has its patterns by a hash of their first three bytes, so that a name is compared with few of them.
type nameTable [256][]namePattern

func hashStart(name string) uint8 { return name[0]*31 + name[1]*7 + name[2] }

func newNameTable(entries ...string) *nameTable {
	list := new(nameTable)
	for _, entry := range entries {
		prefix, suffix, hasStar := strings.Cut(entry, "*")
		list[hashStart(prefix)] = append(list[hashStart(prefix)], namePattern{prefix, suffix, hasStar})
	}
	return list
}

func (l *nameTable) has(name string) bool {
	if len(name) < 3 {
		return false
	}
	for _, p := range l[hashStart(name)] {
		rest, found := strings.CutPrefix(name, p.prefix)
		if found && (p.hasStar || rest == "") && strings.HasSuffix(rest, p.suffix) {
			return true
		}
	}
	return false
}
