package origin

import (
	"strings"
	"testing"
	"time"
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
		got := firstOf(s.sign("secret", test.method, "assets.example.com", path, time.Date(2026, 12, 25, 0, 3, 28, 0, time.UTC)), "authorization")
		if strings.TrimPrefix(got, "AWS4-HMAC-SHA256 Credential=AKIAEXAMPLE/20261225/eu-west-1/s3/aws4_request, SignedHeaders=host;x-amz-content-sha256;") != test.want {
			t.Errorf("%s: %s", test.target, got)
		}
	}
}
