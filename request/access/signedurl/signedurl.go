// Package signedurl verifies signed URLs. The signed text, the hash and the parameter names
// are configurable, so that links created for nginx or CloudFront stay valid.
//
// Load reads all files. A Verifier does no I/O, keeps no part of a request and is safe for
// concurrent use.
package signedurl

import (
	"cmp"
	"crypto/hmac"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"edgecdn/internal/authority"
	"edgecdn/internal/buffers"
	"edgecdn/internal/target"
	"edgecdn/internal/textfile"
	"edgecdn/internal/unit"
)

// Errors returned by Verify.
var (
	ErrSignature = errors.New("the signature is missing or wrong")
	ErrExpired   = errors.New("the link has expired")
)

const (
	secretsMax  = 8
	textDefault = "{expires} {host}{target}"
	hashDefault = "hmac-sha256"
	queryPrefix = "query."
	// expiryDigits limits the length of the expiry, so that a client cannot extend it with a digit
	// taken from the adjacent signed text.
	expiryDigits = 10
)

var (
	hashes             = map[string]func() hash.Hash{"md5": md5.New, "sha1": sha1.New, "sha256": sha256.New}
	placeholderPattern = regexp.MustCompile(`\{(target|path|folder|expires|secret|host|client|method|query\.[\w.~-]+)\}`)
	prefixPattern      = regexp.MustCompile(`^(/[\w~-]+)+$`)
	parameterName      = regexp.MustCompile(`^query\.[\w.~-]+$`)
)

// Request holds the parts of a request that a signature can cover.
type Request struct {
	Method, Scheme string
	Host           string // in lower case, without the default port
	Target         string // path and query as sent, without Token
	Token          Token
	Client         netip.Addr
}

// Verifier checks the URLs of one Config.
type Verifier struct {
	secrets                      []string
	literals, placeholderNames   []string // the split template; literals[i] precedes placeholder names[i]
	signatureParam, expiresParam string   // expires is "" if links do not expire
	prefix                       string   // if set, a Token replaces both parameters
	scratch                      sync.Pool
	lacksFile                    bool
	cloudFront                   cloudFrontKeys // if not nil, used instead of the secrets and template
}

// scratch is reused memory, so that a signed hit allocates nothing.
type scratch struct {
	hashes                    []hash.Hash // one for each secret
	text, givenSignature, sum []byte
}

// Load reads the secrets or keys of a valid Config. With an error it returns a Verifier that accepts no URL.
func Load(c *Config) (*Verifier, error) {
	if len(c.CloudFrontKeys) > 0 {
		keys, err := loadCloudFrontKeys(c.CloudFrontKeys)
		return &Verifier{cloudFront: keys, signatureParam: "Signature", lacksFile: err != nil}, err
	}
	text := c.text()
	s := &Verifier{
		secrets: slices.Clone(c.Secrets), literals: placeholderPattern.Split(text, -1),
		signatureParam: strings.TrimPrefix(cmp.Or(c.Signature, "sig"), queryPrefix),
	}
	for _, found := range placeholderPattern.FindAllStringSubmatch(text, -1) {
		s.placeholderNames = append(s.placeholderNames, found[1])
	}
	if slices.Contains(s.placeholderNames, "expires") {
		s.expiresParam = strings.TrimPrefix(cmp.Or(c.Expires, "expires"), queryPrefix)
	}
	if c.Signature == InPath {
		s.prefix = cmp.Or(c.Prefix, prefixDefault)
	}
	var err error
	if c.SecretFile != "" {
		s.secrets, err = appendSecrets(s.secrets, c.SecretFile)
		s.lacksFile = err != nil
	}
	name, keyed := strings.CutPrefix(cmp.Or(c.Hash, hashDefault), "hmac-")
	s.scratch.New = func() any {
		v := new(scratch)
		for _, secret := range s.secrets {
			h := hashes[name]()
			if keyed {
				h = hmac.New(hashes[name], []byte(secret))
			}
			v.hashes = append(v.hashes, h)
		}
		return v
	}
	return s, err
}

// appendSecrets adds the secrets of a file. With an error it returns no secret at all.
func appendSecrets(secrets []string, file string) ([]string, error) {
	content, err := textfile.Read(file, 64*unit.KiB)
	if err != nil {
		return nil, err
	}
	for _, secret := range textfile.Lines(content) {
		secrets = append(secrets, secret)
	}
	if n := len(secrets); n == 0 || n > secretsMax {
		return nil, fmt.Errorf("%s: found %d secrets: expected 1 to %d, one per line", file, n, secretsMax)
	}
	return secrets, nil
}

// Files returns the paths of the files with secrets or keys.
func (c *Config) Files() []string {
	if c.SecretFile != "" {
		return []string{c.SecretFile}
	}
	return slices.Sorted(maps.Values(c.CloudFrontKeys))
}

// LacksFile reports whether Load failed.
func (s *Verifier) LacksFile() bool { return s.lacksFile }

// Parameter returns the name of the query parameter that holds the signature.
func (s *Verifier) Parameter() string { return s.signatureParam }

// Unsigned returns a target without the parameters that Verify removes, whether or not they are valid.
func (s *Verifier) Unsigned(target string) string {
	switch {
	case s.cloudFront != nil:
		return withoutParameters(target, cloudFrontParameters...)
	case s.prefix != "":
		return target
	}
	return withoutParameters(target, s.signatureParam, s.expiresParam)
}

// Verify checks the request's URL and returns its target without signature and expiry.
func (s *Verifier) Verify(r *Request, now time.Time) (target string, err error) {
	if s.cloudFront != nil {
		return s.cloudFront.verify(r, now)
	}
	target, given, expires, ok := s.split(r)
	if !ok || !s.matches(r, target, expires, given) {
		return "", ErrSignature
	}
	if s.expiresParam == "" {
		return target, nil
	}
	seconds, err := strconv.ParseUint(expires, 10, 63)
	switch {
	case err != nil || len(expires) > expiryDigits:
		return "", ErrSignature
	case now.Unix() > int64(seconds):
		return "", ErrExpired
	}
	return target, nil
}

// split returns the parts of a signed request. ok is false if an origin could read it differently.
func (s *Verifier) split(r *Request) (unsigned, signature, expires string, ok bool) {
	if s.prefix != "" {
		return r.Target, r.Token.signature, r.Token.expires, isInside(r.Token.Folder, r.Target)
	}
	if signature, ok = parameterValue(r.Target, s.signatureParam); ok && s.expiresParam != "" {
		expires, ok = parameterValue(r.Target, s.expiresParam)
	}
	return s.Unsigned(r.Target), signature, expires, ok
}

func (s *Verifier) matches(r *Request, target, expires, given string) bool {
	v := s.scratch.Get().(*scratch)
	defer s.scratch.Put(v)
	if !v.decode(given) {
		return false
	}
	for i, h := range v.hashes {
		var ok bool
		if v.text, ok = s.appendText(v.text[:0], r, target, expires, s.secrets[i]); !ok {
			return false
		}
		h.Reset()
		_, _ = h.Write(v.text) // never fails
		if v.sum = h.Sum(v.sum[:0]); hmac.Equal(v.sum, v.givenSignature) {
			return true
		}
	}
	return false
}

// decode reads a signature in hex or either base64 alphabet into v.given.
func (v *scratch) decode(signature string) bool {
	v.text = appendUnescaped(v.text[:0], signature)
	text := v.text[:len(strings.TrimRight(buffers.UnsafeString(v.text), "="))]
	var err error
	switch {
	case len(text) == 2*v.hashes[0].Size():
		v.givenSignature, err = hex.AppendDecode(v.givenSignature[:0], text)
	case strings.ContainsAny(buffers.UnsafeString(text), "+/"):
		v.givenSignature, err = base64.RawStdEncoding.AppendDecode(v.givenSignature[:0], text)
	default:
		v.givenSignature, err = base64.RawURLEncoding.AppendDecode(v.givenSignature[:0], text)
	}
	return err == nil
}

// appendText appends the text to sign. It refuses a signed parameter that is repeated, since the origin
// might read the other value. It also refuses %00 in {path}, which a length extension attack needs.
func (s *Verifier) appendText(b []byte, r *Request, unsigned, expires, secret string) (_ []byte, ok bool) {
	for i, name := range s.placeholderNames {
		b = append(b, s.literals[i]...)
		switch name {
		case "target":
			b = append(b, unsigned...)
		case "folder":
			b = target.Rewrite(append(b, r.Token.Folder...), len(b))
		case "expires":
			b = append(b, expires...)
		case "path":
			path, _, _ := strings.Cut(unsigned, "?")
			if strings.Contains(path, "%00") {
				return b, false
			}
			b = appendUnescaped(b, path)
		case "secret":
			b = append(b, secret...)
		case "host":
			b = append(b, authority.WithoutPort(r.Host)...)
		case "client":
			b = r.Client.Unmap().AppendTo(b)
		case "method":
			b = append(b, r.Method...)
		default:
			value, once := parameterValue(r.Target, strings.TrimPrefix(name, queryPrefix))
			if !once {
				return b, false
			}
			b = append(b, value...)
		}
	}
	return append(b, s.literals[len(s.placeholderNames)]...), true
}
