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
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"

	"edgecdn/internal/target"
	"edgecdn/internal/textfile"
	"edgecdn/origin/files"
)

// S3 holds the credentials and settings for a private bucket.
type S3 struct {
	// Region of the bucket, such as `eu-west-1`.
	Region string `yaml:"region"`
	// Access key ID.
	Key string `yaml:"key"`
	// File with the secret access key. It is read again on reload.
	SecretFile string `yaml:"secret_file"`
	// Accepts the charges of a Requester Pays bucket.
	RequesterPays bool `yaml:"requester_pays"`
}

const emptySHA256 = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

var s3NamePattern = regexp.MustCompile(`^[\w.:@+-]+$`)

func (s *S3) validate(report func(path, problem string)) {
	if !s3NamePattern.MatchString(s.Region) {
		report("s3.region", "is missing or invalid: use a region such as eu-west-1")
	}
	if !s3NamePattern.MatchString(s.Key) {
		report("s3.key", "is missing or not an access key ID")
	}
	if s.SecretFile == "" {
		report("s3.secret_file", "is missing: name the file with the secret access key")
	}
}

func (s *S3) readSecret() (string, error) {
	secret, err := textfile.ReadSecret(s.SecretFile)
	if err == nil && (secret == "" || strings.ContainsAny(secret, "\r\n")) {
		err = fmt.Errorf("%s must contain only the secret access key, on one line", s.SecretFile)
	}
	if err != nil {
		return "", fmt.Errorf("s3.secret_file: %w", err)
	}
	return secret, nil
}

// getObject sends a signed GET or HEAD of an object, and refuses everything else.
func (up *upstream) getObject(m message) (*http.Response, []Field, error) {
	if !m.isPlainRead() {
		closeBody(m.Request)
		return files.MethodNotAllowed(m.Request), nil, nil
	}
	raw, _, _ := strings.Cut(m.Target, "?")
	resp, fields, err := up.getObjectAtPath(m, raw)
	// S3 and CloudFront read "+" as a space. Trying that second keeps keys with a "+" working.
	if err == nil && strings.Contains(raw, "+") && (resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusForbidden) {
		_ = resp.Body.Close()
		return up.getObjectAtPath(m, strings.ReplaceAll(raw, "+", "%20"))
	}
	return resp, fields, err
}

// BucketHeaders are the only request headers that a bucket receives, apart from the signature.
var BucketHeaders = []string{
	"range", "if-range", "if-match", "if-none-match", "if-modified-since", "if-unmodified-since",
	"accept-encoding", "origin", "user-agent", "via", "cdn-loop",
}

// getObjectAtPath requests the object at an escaped path.
func (up *upstream) getObjectAtPath(m message, raw string) (*http.Response, []Field, error) {
	path, ok := objectPath(raw)
	if !ok {
		return files.PlainResponse(m.Request, http.StatusNotFound, ""), nil, nil
	}
	m.Target = path
	resp, fields, err := up.sendSigned(m)
	switch {
	case err != nil:
		return nil, nil, err
	case resp.StatusCode >= http.StatusBadRequest, isRedirect(resp.StatusCode):
		return up.bucketError(m, resp, fields)
	case up.bucketPrefix() == "" && strings.Count(path, "/") == 1 && resp.StatusCode == http.StatusOK &&
		firstValue(fields, "etag") == "" && strings.Contains(firstValue(fields, "content-type"), "/xml"):
		// The origin's URL has no bucket, so this path named one. Objects have an ETag, so this is a
		// bucket listing.
		_ = resp.Body.Close()
		return files.PlainResponse(m.Request, http.StatusNotFound, ""), nil, nil
	}
	up.rejection.Store(nil)
	return resp, varyByOrigin(fields), nil
}

// bucketPrefix returns the path of the origin's URL in the form that is signed.
func (up *upstream) bucketPrefix() string { return s3Escape(strings.TrimSuffix(up.baseURL.Path, "/")) }

func (up *upstream) sendSigned(m message) (*http.Response, []Field, error) {
	host := up.cfg.fixedHost(up.baseURL)
	signed := up.cfg.S3.sign(up.pem.s3Secret, m.Method, host, up.bucketPrefix()+m.Target, emptySHA256, time.Now())
	for _, f := range m.Fields {
		if slices.Contains(BucketHeaders, f.Name) {
			signed = append(signed, f)
		}
	}
	m.Fields = signed
	return up.retry(m)
}

// signHealthCheck turns a health check into a signed request for an object. Its path may
// include the path of the origin's URL or be relative to it.
func (up *upstream) signHealthCheck(r *http.Request) {
	path, _ := objectPath(r.URL.Opaque)
	if !strings.HasPrefix(path, up.bucketPrefix()+"/") {
		path = up.bucketPrefix() + path
	}
	r.URL.Opaque = path
	for _, f := range up.cfg.S3.sign(up.pem.s3Secret, r.Method, r.Host, path, emptySHA256, time.Now()) {
		r.Header.Set(f.Name, f.Value)
	}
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

// objectPath returns the target's path in the form that is signed. It rejects a path that a server
// could interpret as the bucket itself, a folder, or a location outside the origin's URL.
func objectPath(raw string) (string, bool) {
	raw, _, _ = strings.Cut(raw, "?")
	name, err := url.PathUnescape(raw)
	slashed := strings.ReplaceAll(name, `\`, "/")
	// Keys are UTF-8. MinIO reports other bytes as a wrong signature, which would look like an outage.
	ok := err == nil && utf8.ValidString(name) && strings.HasPrefix(name, "/") && !strings.HasSuffix(strings.TrimSpace(slashed), "/") &&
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

// sign returns the headers that authenticate a request with no query. bodyHash is the body's SHA-256, in hexadecimal.
// The result includes content, the sorted Content-* headers: buckets refuse those unless they are signed.
func (s *S3) sign(secret, method, host, path, bodyHash string, now time.Time, content ...Field) []Field {
	stamp := now.UTC().Format("20060102T150405Z")
	fields := []Field{{"x-amz-content-sha256", bodyHash}, {"x-amz-date", stamp}} // sorted
	if s.RequesterPays {
		fields = append(fields, Field{"x-amz-request-payer", "requester"})
	}
	var names, lines string
	for _, f := range slices.Concat(content, []Field{{"host", host}}, fields) {
		names, lines = names+";"+f.Name, lines+f.Name+":"+f.Value+"\n"
	}
	names = names[1:]
	fields = append(fields, content...)
	canonical := sha256.Sum256([]byte(strings.Join([]string{method, path, "", lines, names, bodyHash}, "\n")))
	scope := stamp[:8] + "/" + s.Region + "/s3/aws4_request"
	key := []byte("AWS4" + secret)
	for _, text := range append(strings.Split(scope, "/"), fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", stamp, scope, canonical)) {
		mac := hmac.New(sha256.New, key)
		_, _ = io.WriteString(mac, text) // never fails
		key = mac.Sum(nil)
	}
	return append(fields, Field{"authorization", fmt.Sprintf("AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%x", s.Key, scope, names, key)})
}
