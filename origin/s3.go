package origin

// s3.go reads objects from a private bucket with AWS Signature Version 4. A client chooses
// the object's name and nothing else: the key may have more rights than visitors should.

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"edgecdn/internal/target"
	"edgecdn/internal/textfile"
)

// S3 is the access to a private bucket.
type S3 struct {
	// Region of the bucket, such as eu-west-1.
	Region string `yaml:"region"`
	// Key is the access key ID.
	Key string `yaml:"key"`
	// SecretFile has the secret access key. It is read with the configuration.
	SecretFile string `yaml:"secret_file"`
	// RequesterPays accepts the charges of a Requester Pays bucket. Default false.
	RequesterPays bool `yaml:"requester_pays"`
}

const emptySHA256 = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

var (
	s3Name      = regexp.MustCompile(`^[\w.:@+-]+$`)
	s3ErrorCode = regexp.MustCompile(`<Code>(\w{1,64})</Code>`)
)

func (s *S3) validate(report func(path, problem string)) {
	if !s3Name.MatchString(s.Region) {
		report("s3.region", "is missing or not a region: write one such as eu-west-1")
	}
	if !s3Name.MatchString(s.Key) {
		report("s3.key", "is missing or not an access key ID")
	}
	if s.SecretFile == "" {
		report("s3.secret_file", "is missing: name the file with the secret access key")
	}
}

func (s *S3) readSecret() (string, error) {
	secret, err := textfile.ReadSecret(s.SecretFile)
	if err == nil && (secret == "" || strings.ContainsAny(secret, "\r\n")) {
		err = fmt.Errorf("%s must have one line, the secret access key", s.SecretFile)
	}
	if err != nil {
		return "", fmt.Errorf("s3.secret_file: %w", err)
	}
	return secret, nil
}

// getObject sends a signed GET or HEAD of an object, and refuses everything else.
func (up *upstream) getObject(m message) (*http.Response, []Field, error) {
	if !m.readsOnly() {
		closeBody(m.Request)
		return methodNotAllowed(m.Request), nil, nil
	}
	path, ok := objectPath(m.target)
	if !ok {
		return plainResponse(m.Request, http.StatusNotFound, ""), nil, nil
	}
	prefix := strings.TrimSuffix(up.base.Path, "/")
	signed := up.cfg.S3.sign(up.pem.s3Secret, m.Method, up.cfg.host(up.base), s3Escape(prefix)+path, time.Now())
	for _, f := range m.fields {
		switch f.Name {
		case "range", "if-range", "if-match", "if-none-match", "if-modified-since", "if-unmodified-since",
			"accept-encoding", "origin", "user-agent", "via", "cdn-loop":
			signed = append(signed, f)
		}
	}
	m.target, m.fields = path, signed
	resp, fields, err := listed(up.roundTrip(m, nil))
	switch {
	case err != nil:
	case resp.StatusCode == http.StatusBadRequest, resp.StatusCode == http.StatusForbidden:
		return plainResponse(m.Request, resp.StatusCode, errorCode(resp)), nil, nil
	case prefix == "" && strings.Count(path, "/") == 1 && resp.StatusCode == http.StatusOK &&
		firstOf(fields, "etag") == "" && strings.Contains(firstOf(fields, "content-type"), "/xml"):
		// The URL names no bucket, so this path did. Objects have an ETag; this is a listing.
		_ = resp.Body.Close()
		return plainResponse(m.Request, http.StatusNotFound, ""), nil, nil
	}
	return resp, varyByOrigin(fields), err
}

// varyByOrigin adds Origin to Vary. S3 omits it, along with the CORS headers, if the request has
// no Origin, and caches would then give that response to requests that need those headers.
func varyByOrigin(fields []Field) []Field {
	for _, f := range fields {
		if f.Name == "vary" && httpguts.HeaderValuesContainsToken([]string{f.Value}, "origin") {
			return fields
		}
	}
	return append(fields, Field{"vary", "Origin"})
}

// errorCode reduces an error of S3 to its code: the rest names the key and the account.
func errorCode(resp *http.Response) string {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, errorBytesMax)) // a part may do
	_ = resp.Body.Close()
	if found := s3ErrorCode.FindSubmatch(body); found != nil {
		return string(found[1])
	}
	return ""
}

// objectPath returns the target's path in the form that is signed. It refuses what a
// server could take for the bucket, a folder or a path outside the URL's.
func objectPath(raw string) (string, bool) {
	raw, _, _ = strings.Cut(raw, "?")
	name, err := url.PathUnescape(raw)
	slashed := strings.ReplaceAll(name, `\`, "/")
	ok := err == nil && strings.HasPrefix(name, "/") && !strings.HasSuffix(strings.TrimSpace(slashed), "/") &&
		!strings.Contains(slashed, "//") && !strings.Contains(name, "\x00") && !target.HasDotSegment(raw)
	return s3Escape(name), ok
}

func s3Escape(path string) string {
	var b []byte
	for _, c := range []byte(path) {
		if c == '/' || target.Unreserved(c) {
			b = append(b, c)
		} else {
			b = fmt.Appendf(b, "%%%02X", c)
		}
	}
	return string(b)
}

// sign returns the fields that authenticate a request without query and body.
func (s *S3) sign(secret, method, host, path string, now time.Time) []Field {
	stamp := now.UTC().Format("20060102T150405Z")
	fields := []Field{{"x-amz-content-sha256", emptySHA256}, {"x-amz-date", stamp}} // sorted
	if s.RequesterPays {
		fields = append(fields, Field{"x-amz-request-payer", "requester"})
	}
	names, lines := "host", "host:"+host+"\n"
	for _, f := range fields {
		names, lines = names+";"+f.Name, lines+f.Name+":"+f.Value+"\n"
	}
	canonical := sha256.Sum256([]byte(strings.Join([]string{method, path, "", lines, names, emptySHA256}, "\n")))
	scope := stamp[:8] + "/" + s.Region + "/s3/aws4_request"
	key := []byte("AWS4" + secret)
	for _, text := range append(strings.Split(scope, "/"), fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", stamp, scope, canonical)) {
		mac := hmac.New(sha256.New, key)
		_, _ = io.WriteString(mac, text) // never fails
		key = mac.Sum(nil)
	}
	return append(fields, Field{"authorization", fmt.Sprintf("AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%x", s.Key, scope, names, key)})
}
