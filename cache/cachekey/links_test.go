package cachekey

import "testing"

func TestHasLinkParameter(t *testing.T) {
	for rest, want := range map[string]bool{
		"?X-Amz-Expires=300": true, "?temp_url_expires=1": true, "?se=2027-01-01&sig=a": true, "?SIG=a": true,
		"?Policy=a&Signature=b": true, "?q-signature=a": true, "?sig": true, "?&&sig=a\nx-tenant:=a": true,
		"?a=%&%73ig=a": true,

		"": false, "?": false, "?ver=2": false, "?design=a": false, "?sigma=2": false, "?signatures=1": false,
		"?email_signature=1": false, "?q=sig": false, "?next=/a?expires=1": false, "?expires_in=1": false,
		"&sig=a": false, "\nreferer:=/b?sig=a": false, "?ver=2\nreferer:=/b?a&sig=a": false,
	} {
		if got := HasLinkParameter("https://a.test/a.png" + rest); got != want {
			t.Errorf("%q: got %t, want %t", rest, got, want)
		}
	}
}
