// Package s3test refuses the requests that Amazon S3 refuses, so that a test's bucket is no more lenient than a real
// one. The rules are from the Amazon S3 API Reference: "Signature Calculations for the Authorization Header", "Common
// Request Headers" and "Error responses". It shares no code with the signer in package origin.
package s3test

import (
	"bytes"
	"crypto/hmac"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	clockSkewMax   = 15 * time.Minute
	keyBytesMax    = 1024
	headerBytesMax = 8 << 10
)

var authorization = regexp.MustCompile(
	`^AWS4-HMAC-SHA256 Credential=([^/]+)/((\d{8})/([^/]+)/s3/aws4_request), ?SignedHeaders=(\S+), ?Signature=(\w{64})$`)

// Account is the one access key that a bucket accepts, and the bucket's region.
type Account struct{ Key, Secret, Region string }

type refusal struct {
	status        int
	code, message string
}

// Refuses answers with Amazon's error if Amazon would refuse r. Otherwise it leaves r's body ready to be read.
func (a Account) Refuses(w http.ResponseWriter, r *http.Request) bool {
	body, err := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	refused := &refusal{400, "IncompleteBody", "the body is shorter than announced"}
	if err == nil {
		refused = a.check(r, body, time.Now())
	}
	if refused == nil {
		return false
	}
	w.Header().Set("Content-Type", "application/xml")
	w.Header().Set("X-Amz-Bucket-Region", a.Region)
	w.WriteHeader(refused.status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", refused.code, html.EscapeString(refused.message))
	return true
}

func (a Account) check(r *http.Request, body []byte, now time.Time) *refusal {
	if refused := checkForm(r); refused != nil {
		return refused
	}
	if refused := a.checkSignature(r, now); refused != nil {
		return refused
	}
	hash, checksum := r.Header.Get("X-Amz-Content-Sha256"), r.Header.Get("Content-Md5")
	sum := md5.Sum(body)
	switch {
	case hash != "UNSIGNED-PAYLOAD" && hash != fmt.Sprintf("%x", sha256.Sum256(body)):
		return &refusal{400, "XAmzContentSHA256Mismatch", "the body has another hash"}
	case checksum != "" && checksum != base64.StdEncoding.EncodeToString(sum[:]):
		return &refusal{400, "BadDigest", "the body has another checksum"}
	}
	return nil
}

func checkForm(r *http.Request) *refusal {
	var header bytes.Buffer
	_ = r.Header.Write(&header) // it writes to memory
	_, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	switch {
	case len(r.TransferEncoding) > 0:
		return &refusal{501, "NotImplemented", "Transfer-Encoding is not implemented"}
	case r.Method == http.MethodPut && r.Header.Get("Content-Length") == "":
		return &refusal{411, "MissingContentLength", "Content-Length is missing"}
	case header.Len() > headerBytesMax:
		return &refusal{400, "RequestHeaderSectionTooLarge", "the header is too large"}
	case len(key) > keyBytesMax:
		return &refusal{400, "KeyTooLongError", "the key is too long"}
	case r.Header.Get("Authorization") == "":
		return &refusal{403, "AccessDenied", "Access Denied"}
	case r.Header.Get("X-Amz-Content-Sha256") == "":
		return &refusal{400, "InvalidRequest", "x-amz-content-sha256 is missing"}
	}
	return nil
}

func (a Account) checkSignature(r *http.Request, now time.Time) *refusal {
	parts := authorization.FindStringSubmatch(r.Header.Get("Authorization"))
	if parts == nil {
		return &refusal{400, "AuthorizationHeaderMalformed", "the header is malformed"}
	}
	key, scope, day, region, signature := parts[1], parts[2], parts[3], parts[4], parts[6]
	signed := strings.Split(parts[5], ";")
	stamp := r.Header.Get("X-Amz-Date")
	signedAt, err := time.Parse("20060102T150405Z", stamp)
	unsigned := unsignedHeaders(r, signed)
	switch {
	case err != nil:
		return &refusal{403, "AccessDenied", "x-amz-date is invalid"}
	case region != a.Region || !strings.HasPrefix(stamp, day):
		return &refusal{400, "AuthorizationHeaderMalformed", "the scope is wrong; expecting '" + a.Region + "'"}
	case key != a.Key:
		return &refusal{403, "InvalidAccessKeyId", "the key does not exist"}
	case now.Sub(signedAt).Abs() > clockSkewMax:
		return &refusal{403, "RequestTimeTooSkewed", "the time is too far from the server's"}
	case len(unsigned) > 0:
		return &refusal{403, "AccessDenied", "not signed: " + strings.Join(unsigned, ", ")}
	case !slices.IsSorted(signed) || signature != a.signature(canonicalRequest(r, signed), stamp, scope):
		return &refusal{403, "SignatureDoesNotMatch", "the signature does not match"}
	}
	return nil
}

// unsignedHeaders returns the headers that must be signed and are not. Editions of the reference name Content-Type or
// Content-MD5, and buckets enforce both.
func unsignedHeaders(r *http.Request, signed []string) []string {
	required := []string{"host"}
	for name := range r.Header {
		name = strings.ToLower(name)
		if name == "content-md5" || name == "content-type" || strings.HasPrefix(name, "x-amz-") {
			required = append(required, name)
		}
	}
	slices.Sort(required)
	return slices.DeleteFunc(required, func(name string) bool { return slices.Contains(signed, name) })
}

func canonicalRequest(r *http.Request, signed []string) string {
	sent, _, _ := strings.Cut(r.RequestURI, "?")
	path, _ := url.QueryUnescape(sent) // S3 reads "+" as a space
	lines := []string{
		r.Method,
		strings.NewReplacer("%2F", "/", "+", "%20").Replace(url.QueryEscape(path)),
		strings.ReplaceAll(r.URL.Query().Encode(), "+", "%20"),
	}
	for _, name := range signed {
		value := strings.Join(r.Header.Values(name), ",")
		if name == "host" {
			value = r.Host
		}
		lines = append(lines, name+":"+strings.Join(strings.Fields(value), " "))
	}
	return strings.Join(append(lines, "", strings.Join(signed, ";"), r.Header.Get("X-Amz-Content-Sha256")), "\n")
}

func (a Account) signature(canonical, stamp, scope string) string {
	mac := func(key []byte, text string) []byte {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	key := []byte("AWS4" + a.Secret)
	for part := range strings.SplitSeq(scope, "/") {
		key = mac(key, part)
	}
	text := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", stamp, scope, sha256.Sum256([]byte(canonical)))
	return fmt.Sprintf("%x", mac(key, text))
}
