package signedurl

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Sign returns r's target, signed with the first secret. A token opens r.Token.Folder. The Verifier must not
// be one for CloudFront, and its text must have {expires}.
func (s *Verifier) Sign(r Request, expiry time.Time) (string, error) {
	expires, unsigned := strconv.FormatInt(expiry.Unix(), 10), r.Target
	if !isNumber(expires, expiryDigits) {
		return "", fmt.Errorf("the expiry %s is out of range: use Unix seconds", expires)
	}
	v := s.scratch.New().(*scratch)
	text, _ := s.appendText(nil, &r, unsigned, expires, s.secrets[0])
	_, _ = v.hashes[0].Write(text) // never fails
	signature, separator := v.hashes[0].Sum(nil), "?"
	switch folder := r.Token.Folder; {
	case s.prefix != "" && !isInside(folder, unsigned):
		return "", fmt.Errorf("%s is not a file below the folder %s", unsigned, folder)
	case s.prefix != "":
		return fmt.Sprintf("%s/%s/%d/%x%s", s.prefix, expires, strings.Count(folder, "/")-1, signature, unsigned), nil
	case strings.Contains(unsigned, "?"):
		separator = "&"
	}
	r.Target = fmt.Sprintf("%s%s%s=%s&%s=%x", unsigned, separator, s.expiresParam, expires, s.signatureParam, signature)
	if _, err := s.Verify(&r, expiry); err != nil {
		return "", fmt.Errorf("the URL already has the parameter %s or %s", s.expiresParam, s.signatureParam)
	}
	return r.Target, nil
}
