package origin

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestBucketTakesUploadsAndReads(t *testing.T) {
	f, requests := openBucket(t, Retries{}, func(http.ResponseWriter, int64) {})
	for _, pays := range []bool{false, true} {
		f.upstreamOf("o").cfg.S3.RequesterPays = pays
		want(t, "upload", f.PutObject(t.Context(), "o", "2027-01-08/a+b ü.gz", "application/gzip", []byte("lines")), nil)
		for _, target := range []string{"/a", "/a+b%20(1)*~$&=@:,;'!.txt?acl", "/%c3%bc/%2541"} {
			resp, _ := f.fetch("GET", target, "Range", "bytes=0-1", "Content-Type", "text/plain", "X-Amz-Acl", "private")
			want(t, target, resp.StatusCode, 200)
		}
	}
	want(t, "requests that passed the checks", requests.Load(), 8)
}

func TestRefusedUploadShowsTheBucketsAnswer(t *testing.T) {
	for body, wanted := range map[string]string{
		"<Error><Code>AccessDenied</Code><Message>no kms:GenerateDataKey on &apos;k&apos;</Message></Error>": `403 AccessDenied: "no kms:GenerateDataKey on 'k'"`,
		"<Error><Code>InvalidAccessKeyId</Code></Error>":                                                     "403 InvalidAccessKeyId: check s3.key",
		"blocked by\na proxy":     `403: "blocked by a proxy"`,
		strings.Repeat("a", 5000): `403: "` + strings.Repeat("a", 300) + `"`,
	} {
		f, _ := openBucket(t, Retries{}, func(w http.ResponseWriter, _ int64) {
			w.WriteHeader(403)
			io.WriteString(w, body)
		})
		err := f.PutObject(t.Context(), "o", "a", "application/gzip", []byte("lines"))
		want(t, "error", err.Error(), "the bucket responded "+wanted)
		want(t, "status", err.(*uploadError).Status(), 403)
	}
}

func TestWrongRegionIsAnsweredWithTheRightOne(t *testing.T) {
	const advice = "AuthorizationHeaderMalformed: check s3.region (the bucket is in eu-west-1)"
	f, _ := openBucket(t, Retries{}, func(http.ResponseWriter, int64) {})
	f.upstreamOf("o").cfg.S3.Region = "us-east-1"
	if err := f.PutObject(t.Context(), "o", "a", "application/gzip", []byte("lines")); !strings.Contains(err.Error(), advice) {
		t.Errorf("got %v, want %s", err, advice)
	}
	_, err := f.do("GET", "/a", nil)
	wantKind(t, "read", err, KindConfiguration)
	want(t, "rejection", f.Rejection("o").Reason, advice)
}
