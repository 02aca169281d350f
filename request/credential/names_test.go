package credential

import (
	"strings"
	"testing"
)

func TestCredentialHeaderNames(t *testing.T) {
	for names, want := range map[string]bool{
		"x-api-key private-token x-auth x-authorization client-secret x-jwt x_api_key x-csrf-token":          true,
		"x-session-id remote-user x-tenant x-password x-auth-request-email x-ms-client-principal npm-token":  true,
		"user-agent x-amz-user-agent sec-fetch-user x-playback-session-id cmcd-session npm-auth-type":        false,
		"npm-session x-nuget-session-id accept range x-keyboard x-requested-with next-router-state-tree k x": false,
	} {
		for name := range strings.FieldsSeq(names) {
			if got := IsHeader(name); got != want {
				t.Errorf("IsHeader(%q) = %t", name, got)
			}
		}
	}
}

func TestLoginCookieNames(t *testing.T) {
	for names, want := range map[string]bool{
		"PHPSESSID JSESSIONID connect.sid sid wordpress_logged_in_1f roundcube_sessauth remember_web_59":   true,
		"__Secure-next-auth.session-token .AspNetCore.Cookies __prerender_bypass access_token _identity":   true,
		"_ga _gid _fbp lang ajs_user_id sidebar _hjSessionUser_1 _uetsid sbjs_session __stripe_sid ttcsid": false,
		"csrftoken XSRF-TOKEN aws-waf-token next-auth.callback-url next-auth.csrf-token s":                 false,
	} {
		for name := range strings.FieldsSeq(names) {
			if got := IsLoginCookie(name); got != want {
				t.Errorf("IsLoginCookie(%q) = %t", name, got)
			}
		}
	}
}

func TestEveryCredentialWordIsFound(t *testing.T) {
	for _, word := range credentialWords {
		if !hasCredentialWord("X-"+strings.ToUpper(word.text), word.kinds) {
			t.Errorf("the word %q is not found", word.text)
		}
	}
}

func TestMayHaveLoginCookie(t *testing.T) {
	for header, want := range map[string]bool{
		"sid=1": true, "a=b=c;sid\t=1": true, "nameless; session=1": true, ";; a=1; PHPSESSID=": true,
		"": false, "session": false, "a=session; b=token;": false, "=sid": false,
	} {
		if got := MayHaveLoginCookie(header); got != want {
			t.Errorf("MayHaveLoginCookie(%q) = %t", header, got)
		}
	}
}
