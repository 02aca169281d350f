package credential

import (
	"slices"
	"strings"
	"testing"
)

func TestHeaderNames(t *testing.T) {
	for names, want := range map[string]bool{
		"x-api-key private-token x-auth x-authorization client-secret x-jwt x_api_key x-csrf-token":         true,
		"x-session-id remote-user x-tenant x-password x-auth-request-email x-ms-client-principal npm-token": true,
		"x-customer-id x-access-code x_customer_id x.customer x-k x-wp-nonce x-original-email":              true,
		"x-forwarded-user x-nuget-apikey x-amzn-oidc-data x-amzn-mtls-clientcert x-request-id-2":            true,
		"user-agent x-amz-user-agent sec-fetch-user x-playback-session-id cmcd-session npm-auth-type":       false,
		"npm-session x-nuget-session-id x-nuget-client-version accept range keyboard x-requested-with k x":  false,
		"x-forwarded-for x-forwarded-proto x-real-ip x-request-id x-amzn-trace-id x-cloud-trace-context":    false,
		"x-sec-purpose x-turbo-request-id": false,
		"x-envoy-attempt-count x-azure-ref x-b3-traceid x-http-method-override next-router-state-tree xa-b": false,
	} {
		for name := range strings.FieldsSeq(names) {
			if got := IsHeader(name); got != want {
				t.Errorf("IsHeader(%q) = %t", name, got)
			}
		}
	}
}

func TestCookieNames(t *testing.T) {
	for names, want := range map[string]bool{
		"PHPSESSID connect.sid sid wordpress_logged_in_1f __Secure-next-auth.session-token .AspNetCore.Cookies": false,
		"fe_typo_user __ac DokuWiki pwg_id user uid u lang __Host- __Host-id":                                   false,
		"_gallery_session _gate _hjem_session __hsmem mp_session mp_mixpanel AWSALBAuthNonce my_csrf_login _GA": false,
		"_ga _ga_X1 _gid _fbp ajs_user_id _hjSessionUser_1 _uetsid sbjs_session ttcsid mp_1f_mixpanel":          true,
		"OptanonConsent __stripe_sid aws-waf-token csrftoken XSRF-TOKEN __Host-next-auth.csrf-token":            true,
		"__Secure-authjs.callback-url .AspNetCore.Antiforgery.9fXoN5jHCXs":                                      true,
	} {
		for name := range strings.FieldsSeq(names) {
			if got := isHarmlessCookie(name); got != want {
				t.Errorf("isHarmlessCookie(%q) = %t", name, got)
			}
		}
	}
}

func TestListsAreShort(t *testing.T) {
	for name, list := range map[string]*nameTable{"cookies": harmlessCookies, "headers": harmlessHeaders} {
		if entries := len(slices.Concat(list[:]...)); entries >= 80 {
			t.Errorf("the list of %s has %d entries, want fewer than 80", name, entries)
		}
	}
}

func TestEveryTellingWordIsFound(t *testing.T) {
	for _, word := range tellingWords {
		if !HasTellingWord("my-" + word.text) {
			t.Errorf("the word %q is not found", word.text)
		}
	}
}

func TestUnknownCookies(t *testing.T) {
	for header, want := range map[string]string{
		"":                          "",
		";; _ga=1 ;\t_gid =a=b; ":   "",
		"_ga=1; sid=; =":            "",
		"_ga=1;uid\t=1; lang=_ga":   "uid lang",
		"sid=; sid=1":               "sid",
		"secret; _ga=1":             Nameless,
		"=secret":                   Nameless,
		"_ga":                       Nameless,
		"_ga=1; _ga_1=2; __ac=\"\"": "__ac",
	} {
		if got := strings.Join(slices.Collect(UnknownCookies(header)), " "); got != want {
			t.Errorf("UnknownCookies(%q) = %q, want %q", header, got, want)
		}
	}
}
