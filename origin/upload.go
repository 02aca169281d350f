package origin

// upload.go sends the node's own data, such as its logs. No client's request reaches these functions.

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"html"
	"io"
	"net/http"
	"strings"
	"time"

	client "edgecdn/request/message"
	"edgecdn/request/route"
)

// shownAnswerMax is how many characters of a bucket's message the operator sees.
const shownAnswerMax = 300

// Post sends a body to a server, with the origin's own Host header. The caller must close the response's body.
func (t *Transport) Post(ctx context.Context, origin, target string, fields []Field, body []byte) (*http.Response, error) {
	up := t.find(origin)
	if up == nil || up.readOnly() {
		return nil, errorf(KindNotFound, "no server is named %q", origin)
	}
	resp, header, err := up.retry(newUpload(ctx, http.MethodPost, origin, target, fields, body))
	if err != nil {
		return nil, err
	}
	resp.Header = fieldsToHeader(header)
	return resp, nil
}

// PutObject stores an object in a bucket, below the path of the origin's URL.
func (t *Transport) PutObject(ctx context.Context, origin, name, contentType string, body []byte) error {
	up := t.find(origin)
	if up == nil || up.cfg.S3 == nil {
		return errorf(KindNotFound, "no bucket is named %q", origin)
	}
	path := s3Escape("/" + name)
	host := up.cfg.fixedHost(up.baseURL)
	bodyHash := fmt.Sprintf("%x", sha256.Sum256(body))
	checksum := md5.Sum(body) // buckets with Object Lock require it
	fields := up.cfg.S3.sign(up.pem.s3Secret, http.MethodPut, host, up.bucketPrefix()+path, bodyHash, time.Now(),
		Field{"content-md5", base64.StdEncoding.EncodeToString(checksum[:])}, Field{"content-type", contentType})
	fields = append(fields, Field{"user-agent", "edge"})
	resp, header, err := up.retry(newUpload(ctx, http.MethodPut, origin, path, fields, body))
	if err != nil {
		return err
	}
	answer := errorBody(resp)
	if resp.StatusCode/100 == 2 {
		return nil
	}
	return &uploadError{status: resp.StatusCode, header: header, body: answer}
}

// uploadError is a bucket's refusal of an object.
type uploadError struct {
	status int
	header []Field
	body   []byte
}

// Status returns the status of the response.
func (e *uploadError) Status() int { return e.status }

// Error quotes only the message of an S3 error, because the rest may repeat the signed request.
func (e *uploadError) Error() string {
	code := codeIn(e.body)
	text := strings.TrimSpace(fmt.Sprint("the bucket responded ", e.status, " ", code))
	if cause, known := rejectionCauses[code]; known {
		text += ": check " + cause + regionHint(cause, e.header)
	}
	said := ""
	if found := s3ErrorMessage.FindSubmatch(e.body); found != nil {
		said = html.UnescapeString(string(found[1]))
	} else if code == "" {
		said = string(e.body)
	}
	if said == "" {
		return text
	}
	return fmt.Sprintf("%s: %.*q", text, shownAnswerMax, strings.Join(strings.Fields(said), " "))
}

func newUpload(ctx context.Context, method, origin, target string, fields []Field, body []byte) message {
	request := &http.Request{
		Method: method, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}
	return message{OriginRequest: client.OriginRequest{
		Request: request.WithContext(ctx),
		From:    &client.Request{Method: method, Target: target, Route: &route.Route{Origin: origin}},
		Origin:  origin,
		Target:  target,
		Fields:  fields,
	}}
}
