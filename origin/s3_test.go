package origin

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"edgecdn/origin/s3test"
)

// The expected values were computed by botocore 1.29.27.
func TestS3Signature(t *testing.T) {
	for _, test := range []struct {
		method, target string
		pays           bool
		want           string
	}{
		{"GET", "/a.txt?acl", false, "x-amz-date, Signature=8dea9de8c085623e4c9208935b01f266d6f361cfaf0d713b261b38304153d226"},
		{"HEAD", "/dir/%c3%bc%20+(1)&=.txt", true, "x-amz-date;x-amz-request-payer, Signature=b0c68b2cf6fa766a01f2ef396548fe9303f218569331dad5fcc4bb4aa32581a5"},
	} {
		s := S3{Region: "eu-west-1", Key: "AKIAEXAMPLE", RequesterPays: test.pays}
		path, _ := objectPath(test.target)
		got := firstValue(s.sign("secret", test.method, "assets.example.com", path, emptySHA256, time.Date(2026, 12, 25, 0, 3, 28, 0, time.UTC)), "authorization")
		if strings.TrimPrefix(got, "AWS4-HMAC-SHA256 Credential=AKIAEXAMPLE/20261225/eu-west-1/s3/aws4_request, SignedHeaders=host;x-amz-content-sha256;") != test.want {
			t.Errorf("%s: %s", test.target, got)
		}
	}
}

// openBucket opens a bucket whose handler gets the number of each request that Amazon would accept, from 1.
func openBucket(t *testing.T, retries Retries, handle func(w http.ResponseWriter, n int64)) (*fixture, *atomic.Int64) {
	requests, secret := new(atomic.Int64), filepath.Join(t.TempDir(), "secret")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !(s3test.Account{Key: "AKIA", Secret: "secret", Region: "eu-west-1"}).Refuses(w, r) {
			handle(w, requests.Add(1))
		}
	}))
	t.Cleanup(server.Close)
	if err := os.WriteFile(secret, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	return newFixture(t, Config{URL: server.URL + "/bucket", Retries: retries, S3: &S3{Region: "eu-west-1", Key: "AKIA", SecretFile: secret}}), requests
}

func TestBucketErrorsAreRetried(t *testing.T) {
	for _, c := range []struct {
		status, failures int
		retryAfter, want string // the final status and the number of requests
	}{
		{503, 1, "", "200 2"}, {500, 2, "", "200 3"}, {429, 1, "", "200 2"}, {500, 3, "", "500 3"},
		{503, 1, "60", "503 1"}, {501, 1, "", "501 1"}, {404, 1, "", "404 1"},
	} {
		for _, method := range []string{"GET", "HEAD"} {
			f, requests := openBucket(t, Retries{Backoff: new(time.Millisecond)}, func(w http.ResponseWriter, n int64) {
				if n <= int64(c.failures) {
					w.Header().Set("Retry-After", c.retryAfter)
					w.WriteHeader(c.status)
				}
			})
			resp, _ := f.fetch(method, "/a")
			want(t, fmt.Sprint(method, c), fmt.Sprint(resp.StatusCode, requests.Load()), c.want)
		}
	}
}

func TestBucketRetriesStayWithinTheBudget(t *testing.T) {
	f, requests := openBucket(t, Retries{Backoff: new(time.Millisecond), BudgetMin: 1}, func(w http.ResponseWriter, _ int64) { w.WriteHeader(503) })
	for range 50 {
		f.fetch("GET", "/a")
	}
	if n := requests.Load(); n <= 50 || n > 61 {
		t.Errorf("%d requests for 50, with a budget of 20 percent", n)
	}
}

func TestWrongOrDisabledBucketIsARejection(t *testing.T) {
	for _, c := range []struct {
		status     int
		code, want string
	}{
		{307, "TemporaryRedirect", "TemporaryRedirect: check the region in the url"},
		{301, "PermanentRedirect", "PermanentRedirect: check the region in the url"},
		{400, "IllegalLocationConstraintException", "IllegalLocationConstraintException: check the region in the url"},
		{403, "AllAccessDisabled", "AllAccessDisabled: check the bucket's account"},
		{301, "", "redirect 301: check the url"}, {302, "NoSuchKey", "redirect 302: check the url"}, {308, "", "redirect 308: check the url"},
	} {
		for _, method := range []string{"GET", "HEAD"} {
			f, _ := openBucket(t, Retries{}, func(w http.ResponseWriter, _ int64) {
				w.Header().Set("Location", "https://private.example/a")
				w.WriteHeader(c.status)
				io.WriteString(w, "<Error><Code>"+c.code+"</Code><Bucket>private</Bucket></Error>")
			})
			_, err := f.RoundTrip(f.request(t.Context(), method, "/a", nil))
			if r := f.Rejection("o"); err == nil || strings.Contains(err.Error(), "private") || r == nil || r.Reason != c.want {
				t.Errorf("%s, %v: error %v, rejection %v", method, c, err, r)
			}
		}
	}
	f, _ := openBucket(t, Retries{}, func(w http.ResponseWriter, _ int64) { w.WriteHeader(304) })
	resp, _ := f.fetch("GET", "/a", "If-None-Match", `"1"`)
	want(t, "a revalidation", resp.StatusCode, 304)
}

func TestGarageNamesARejectionInTheMessage(t *testing.T) {
	for _, c := range []struct {
		status              int
		code, message, want string
	}{
		{403, "AccessDenied", "Forbidden: Invalid signature", "SignatureDoesNotMatch: check s3.secret_file"},
		{403, "AccessDenied", "Forbidden: No such key: GK01", "InvalidAccessKeyId: check s3.key"},
		{400, "InvalidRequest", "Bad request: Date is too old", "RequestTimeTooSkewed: check this node's clock"},
		{403, "AccessDenied", "Access Denied", "status 403"},
		{403, "AccessDenied", "Access Denied: /<Message>Forbidden: No such key", "status 403"}, // a visitor's path
		{404, "NoSuchKey", "Forbidden: No such key", "status 404"},
	} {
		for _, method := range []string{"GET", "HEAD"} {
			f, _ := openBucket(t, Retries{}, func(w http.ResponseWriter, _ int64) {
				w.WriteHeader(c.status)
				fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", c.code, c.message)
			})
			var got string
			resp, err := f.RoundTrip(f.request(t.Context(), method, "/a", nil))
			if err == nil {
				got = fmt.Sprint("status ", resp.StatusCode)
				resp.Body.Close()
			}
			if r := f.Rejection("o"); r != nil {
				got += r.Reason
			}
			want(t, method+" "+c.message, got, c.want)
		}
	}
}
