package s3test

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

// These requests and their signatures are the examples in Amazon's reference.
const (
	credential = "Authorization: AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,"
	common     = " HTTP/1.1\nHost: examplebucket.s3.amazonaws.com\nx-amz-date: 20130524T000000Z\n" + credential
	noBody     = "x-amz-content-sha256: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855\n\n"

	get = "GET /test.txt" + common + "SignedHeaders=host;range;x-amz-content-sha256;x-amz-date," +
		"Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41\nRange: bytes=0-9\n" + noBody
	list = "GET /?max-keys=2&prefix=J" + common + "SignedHeaders=host;x-amz-content-sha256;x-amz-date," +
		"Signature=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7\n" + noBody
	put = "PUT /test$file.text" + common + "SignedHeaders=date;host;x-amz-content-sha256;x-amz-date;x-amz-storage-class," +
		"Signature=98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd\n" +
		"Date: Fri, 24 May 2013 00:00:00 GMT\nx-amz-storage-class: REDUCED_REDUNDANCY\nContent-Length: 21\n" +
		"x-amz-content-sha256: 44ce7dd67c959e0d3524ffac1771dfbba87d2b6b4b4e99e42034a8b803f8b072\n\nWelcome to Amazon S3."
)

func TestOnlyAmazonsExamplesPass(t *testing.T) {
	account := Account{"AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", "us-east-1"}
	for _, c := range []struct{ request, old, new, want string }{
		{get, "", "", ""}, {list, "", "", ""}, {put, "", "", ""},
		{get, "0-9", "0-8", "SignatureDoesNotMatch"},
		{get, "test.txt", "test.txt?acl", "SignatureDoesNotMatch"},
		{get, "us-east-1", "eu-west-1", "AuthorizationHeaderMalformed"},
		{get, "T000000Z", "T001600Z", "RequestTimeTooSkewed"},
		{get, "AKIAIOS", "AKIB", "InvalidAccessKeyId"},
		{get, "Range:", "x-amz-request-payer: requester\nRange:", "AccessDenied"},
		{get, "x-amz-content-sha256:", "other:", "InvalidRequest"},
		{put, "Date: Fri", "Content-MD5: a\nDate: Fri", "AccessDenied"},
		{put, "Date: Fri", "Content-Type: text/plain\nDate: Fri", "AccessDenied"},
		{put, "Welcome", "welcome", "XAmzContentSHA256Mismatch"},
		{put, "Content-Length: 21\n", "", "MissingContentLength"},
	} {
		r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(strings.Replace(c.request, c.old, c.new, 1))))
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(r.Body)
		got := ""
		if refused := account.check(r, body, time.Date(2013, 5, 24, 0, 0, 0, 0, time.UTC)); refused != nil {
			got = refused.code
		}
		if got != c.want {
			t.Errorf("%.20s with %q for %q: got %q, want %q", c.request, c.new, c.old, got, c.want)
		}
	}
}
