package route

// signature.go verifies signed URLs. The signed text, the hash and the parameter names
// are configurable, so that links made for another server stay valid.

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
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"edgecdn/internal/textfile"
	"edgecdn/internal/unit"
)

// Signed says how URLs are signed.
type Signed struct {
	// Secrets that are accepted, at most 8. List the new and the old one while rotating.
	Secrets []string `yaml:"secrets"`
	// SecretFile has more secrets, one a line. It is read with the configuration.
	SecretFile string `yaml:"secret_file"`
	// Text that is hashed. {target} is path and query as sent, without the parameters for
	// signature and expiry; {path} is the decoded path (nginx's $uri). Also known: {expires},
	// {secret}, {host}, {client}, {method}, {query.NAME}. Default "{expires} {host}{target}".
	Text string `yaml:"text"`
	// Hash is md5, sha1 or sha256, with {secret} in the text, or hmac-md5, hmac-sha1 or
	// hmac-sha256. Default hmac-sha256.
	Hash string `yaml:"hash"`
	// Signature names the parameter with the hash in hex, base64 or base64url. Default query.sig.
	Signature string `yaml:"signature"`
	// Expires names the parameter with the expiry in Unix seconds. Links never expire if the
	// text has no {expires}. Default query.expires.
	Expires string `yaml:"expires"`
	// CloudFrontKeys accepts links in Amazon CloudFront's format instead: PEM files with RSA
	// public keys, by Key-Pair-Id.
	CloudFrontKeys map[string]string `yaml:"cloudfront_keys"`
}

// Why Verify refuses a URL.
var (
	ErrSignature = errors.New("the signature is missing or wrong")
	ErrExpired   = errors.New("the link has expired")
)

const (
	secretsMax        = 8
	signedTextDefault = "{expires} {host}{target}"
	signedHashDefault = "hmac-sha256"
	inQuery           = "query."
	// expiryDigits is a limit, so that no digit can move into the expiry from the text beside it.
	expiryDigits = 10
)

var (
	signedHashes      = map[string]func() hash.Hash{"md5": md5.New, "sha1": sha1.New, "sha256": sha256.New}
	signedPlaceholder = regexp.MustCompile(`\{(target|path|expires|secret|host|client|method|query\.[\w.~-]+)\}`)
	signedParameter   = regexp.MustCompile(`^query\.[\w.~-]+$`)
)

// Signature is a compiled Signed.
type Signature struct {
	secrets            []string
	literals, names    []string // of the text; literals[i] comes before names[i]
	parameter, expires string   // expires is "" where links do not expire
	verifiers          sync.Pool
	cloudFront         cloudFrontKeys // if not nil, instead of all the above
}

// verifier is reused memory, so that a signed hit allocates nothing.
type verifier struct {
	hashes           []hash.Hash // one for each secret
	text, given, sum []byte
}

func loadSignature(c *Signed) (*Signature, error) {
	if len(c.CloudFrontKeys) > 0 {
		keys, err := loadCloudFrontKeys(c.CloudFrontKeys)
		return &Signature{cloudFront: keys, parameter: "Signature"}, err
	}
	text := cmp.Or(c.Text, signedTextDefault)
	s := &Signature{
		secrets: slices.Clone(c.Secrets), literals: signedPlaceholder.Split(text, -1),
		parameter: strings.TrimPrefix(cmp.Or(c.Signature, "sig"), inQuery),
	}
	for _, found := range signedPlaceholder.FindAllStringSubmatch(text, -1) {
		s.names = append(s.names, found[1])
	}
	if slices.Contains(s.names, "expires") {
		s.expires = strings.TrimPrefix(cmp.Or(c.Expires, "expires"), inQuery)
	}
	if c.SecretFile != "" {
		content, err := textfile.Read(c.SecretFile, 64*unit.KiB)
		if err != nil {
			return nil, err
		}
		for _, secret := range textfile.Lines(content) {
			s.secrets = append(s.secrets, secret)
		}
		if n := len(s.secrets); n == 0 || n > secretsMax {
			return nil, fmt.Errorf("%s: found %d secrets: give 1 to %d, one a line", c.SecretFile, n, secretsMax)
		}
	}
	name, keyed := strings.CutPrefix(cmp.Or(c.Hash, signedHashDefault), "hmac-")
	s.verifiers.New = func() any {
		v := new(verifier)
		for _, secret := range s.secrets {
			h := signedHashes[name]()
			if keyed {
				h = hmac.New(signedHashes[name], []byte(secret))
			}
			v.hashes = append(v.hashes, h)
		}
		return v
	}
	return s, nil
}

// Verify checks the request's URL and returns its target without signature and expiry.
func (s *Signature) Verify(r *Request, now time.Time) (target string, err error) {
	if s.cloudFront != nil {
		return s.cloudFront.verify(r, now)
	}
	given, once := parameterValue(r.Target, s.parameter)
	if !once {
		return "", ErrSignature
	}
	target = withoutParameters(r.Target, s.parameter, s.expires)
	if !s.matches(r, target, given) {
		return "", ErrSignature
	}
	if s.expires == "" {
		return target, nil
	}
	expires, _ := parameterValue(r.Target, s.expires)
	seconds, err := strconv.ParseUint(expires, 10, 63)
	switch {
	case err != nil || len(expires) > expiryDigits:
		return "", ErrSignature
	case now.Unix() > int64(seconds):
		return "", ErrExpired
	}
	return target, nil
}

func (s *Signature) matches(r *Request, target, given string) bool {
	v := s.verifiers.Get().(*verifier)
	defer s.verifiers.Put(v)
	if !v.decode(given) {
		return false
	}
	for i, h := range v.hashes {
		var ok bool
		if v.text, ok = s.appendText(v.text[:0], r, target, s.secrets[i]); !ok {
			return false
		}
		h.Reset()
		_, _ = h.Write(v.text) // never fails
		if v.sum = h.Sum(v.sum[:0]); hmac.Equal(v.sum, v.given) {
			return true
		}
	}
	return false
}

// decode reads a signature in hex or either base64 alphabet into v.given.
func (v *verifier) decode(signature string) bool {
	v.text = appendUnescaped(v.text[:0], signature)
	text := v.text[:len(strings.TrimRight(view(v.text), "="))]
	var err error
	switch {
	case len(text) == 2*v.hashes[0].Size():
		v.given, err = hex.AppendDecode(v.given[:0], text)
	case strings.ContainsAny(view(text), "+/"):
		v.given, err = base64.RawStdEncoding.AppendDecode(v.given[:0], text)
	default:
		v.given, err = base64.RawURLEncoding.AppendDecode(v.given[:0], text)
	}
	return err == nil
}

// appendText appends what is signed. It refuses a signed parameter that is repeated, since
// the origin might read the other one, and NUL bytes, which a length extension needs.
func (s *Signature) appendText(b []byte, r *Request, target, secret string) (_ []byte, ok bool) {
	for i, name := range s.names {
		b = append(b, s.literals[i]...)
		switch name {
		case "target":
			b = append(b, target...)
		case "path":
			path, _, _ := strings.Cut(target, "?")
			if strings.Contains(path, "%00") {
				return b, false
			}
			b = appendUnescaped(b, path)
		case "secret":
			b = append(b, secret...)
		case "host":
			b = append(b, withoutPort(r.Host)...)
		case "client":
			b = r.Client.Unmap().AppendTo(b)
		case "method":
			b = append(b, r.Method...)
		default:
			parameter, named := strings.CutPrefix(name, inQuery)
			if !named {
				parameter = s.expires
			}
			value, once := parameterValue(r.Target, parameter)
			if !once {
				return b, false
			}
			b = append(b, value...)
		}
	}
	return append(b, s.literals[len(s.names)]...), true
}

// withoutParameters removes parameters by name. It allocates only if other parameters follow them.
func withoutParameters(target string, names ...string) string {
	path, query, _ := strings.Cut(target, "?")
	var buffer [1024]byte
	kept, separator := append(buffer[:0], path...), byte('?')
	for pair := range strings.SplitSeq(query, "&") {
		if name, _, _ := strings.Cut(pair, "="); name == "" || !slices.Contains(names, name) {
			kept, separator = append(append(kept, separator), pair...), '&'
		}
	}
	if strings.HasPrefix(target, view(kept)) {
		return target[:len(kept)]
	}
	return string(kept)
}

// AppendMasked appends a URL with "***" for the values of the named parameters. It also finds
// them in damaged links, after "&amp;" or a second "?", since those are easy to repair.
func AppendMasked(b []byte, url string, parameters []string) []byte {
	for inQuery := false; ; inQuery = true {
		end := strings.IndexAny(url, "?&;")
		if end < 0 {
			end = len(url)
		}
		key, value, _ := strings.Cut(url[:end], "=")
		if inQuery && value != "" && slices.ContainsFunc(parameters, func(p string) bool { return strings.EqualFold(p, key) || (&name{text: p}).matches(key) }) {
			b = append(append(b, key...), "=***"...)
		} else {
			b = append(b, url[:end]...)
		}
		if end == len(url) {
			return b
		}
		b, url = append(b, url[end]), url[end+1:]
	}
}

// parameterValue returns a parameter's value as sent, "" if it is missing. ok is false if
// it is repeated, in any spelling, or follows a ";", which only some origins split at.
func parameterValue(target, wanted string) (value string, ok bool) {
	_, query, _ := strings.Cut(target, "?")
	want, found := name{text: wanted}, false
	for pair := range strings.SplitSeq(query, "&") {
		for rest := pair; rest != ""; {
			first := len(rest) == len(pair)
			var part string
			part, rest = cutParameter(rest)
			if key, _, _ := strings.Cut(part, "="); !want.matches(key) {
				continue
			}
			if found || !first {
				return "", false
			}
			_, value, _ = strings.Cut(pair, "=")
			found = true
		}
	}
	return value, true
}

// appendUnescaped decodes percent escapes and leaves "+" as it is.
func appendUnescaped(b []byte, raw string) []byte {
	for i := 0; i < len(raw); i++ {
		if c := escape(raw, i); c >= 0 {
			b, i = append(b, byte(c)), i+2
		} else {
			b = append(b, raw[i])
		}
	}
	return b
}

func (c *Signed) validate(at string, r reporter) {
	switch {
	case len(c.CloudFrontKeys) > 0:
		if c.Secrets != nil || c.SecretFile+c.Text+c.Hash+c.Signature+c.Expires != "" {
			r.add(at+".cloudfront_keys", "decides the whole format: leave the other keys of signed out")
		}
		return
	case len(c.Secrets) == 0 && c.SecretFile == "":
		r.add(at+".secret_file", "is missing: name a file with the secret that links are signed with")
	case len(c.Secrets) > secretsMax || slices.Contains(c.Secrets, ""):
		r.add(at+".secrets", "must list at most %d secrets, none of them empty", secretsMax)
	}
	text := cmp.Or(c.Text, signedTextDefault)
	switch name, keyed := strings.CutPrefix(cmp.Or(c.Hash, signedHashDefault), "hmac-"); {
	case signedHashes[name] == nil:
		r.add(at+".hash", "%q is unknown: write md5, sha1 or sha256, or one of them after hmac-", c.Hash)
	case !keyed && !strings.Contains(text, "{secret}"):
		r.add(at+".text", "has no {secret}, so anybody could sign: add it, or write hash: hmac-%s", name)
	case strings.Contains(signedPlaceholder.ReplaceAllString(text, ""), "{"):
		r.add(at+".text", "has an unknown placeholder: use {target}, {path}, {expires}, {secret}, {host}, {client}, {method} or {query.NAME}")
	case !strings.Contains(strings.ReplaceAll(text, "{secret}", ""), "{"):
		r.add(at+".text", "signs no part of the request: write placeholders, such as {expires}{path} for nginx's $secure_link_expires$uri")
	case c.Expires != "" && !strings.Contains(text, "{expires}"):
		r.add(at+".text", "has no {expires}, so anybody could change the expiry: add it")
	}
	for _, key := range [][2]string{{".signature", c.Signature}, {".expires", c.Expires}} {
		if key[1] != "" && !signedParameter.MatchString(key[1]) {
			r.add(at+key[0], "%q names no parameter: write query.NAME", key[1])
		}
	}
}
