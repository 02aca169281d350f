package logsend

// post.go sends one request to a collector, and describes its answer.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"edgecdn/internal/retryafter"
	"edgecdn/request/message"
)

const (
	// answerBytesMax is how much of a response is read. A longer one costs its connection.
	answerBytesMax = 16 << 10
	// shownAnswerMax is how many characters of an answer the operator sees.
	shownAnswerMax = 300
	// answerWait limits the wait for the body of a response, which may never end.
	answerWait = 2 * time.Second
	// secretBytesMin is the length from which a word of the settings is hidden in an answer.
	secretBytesMin = 6
	retryAfterMax  = 5 * time.Minute
)

// statusError is a destination's answer with a status other than 2xx.
type statusError interface {
	error
	Status() int
}

// answer is the statusError of a collector.
type answer struct {
	status     int
	text       string
	retryAfter time.Duration
}

func (a *answer) Status() int { return a.status }

func (a *answer) Error() string {
	if a.text == "" {
		return fmt.Sprintf("status %d", a.status)
	}
	return fmt.Sprintf("status %d: %.*q", a.status, shownAnswerMax, a.text)
}

// mayConcernLines reports whether a collector might take other lines, or fewer.
func mayConcernLines(err error) bool {
	a, ok := errors.AsType[*answer](err)
	return ok && (a.status == http.StatusBadRequest || a.status == http.StatusRequestEntityTooLarge)
}

// passingStatuses are those below 500 that also occur under load, or while a collector is deployed.
var passingStatuses = []int{http.StatusNotFound, http.StatusRequestTimeout, http.StatusTooManyRequests}

// isRefusal reports whether a destination has answered with a status that waiting is unlikely to change.
func isRefusal(err error) bool {
	a, ok := errors.AsType[statusError](err)
	return ok && a.Status() < http.StatusInternalServerError && !slices.Contains(passingStatuses, a.Status())
}

// post returns nil if the collector has taken the body.
func (d *destination) post(ctx context.Context, origins Origins, key string, body []byte) error {
	ctx, cancel := context.WithTimeout(ctx, deliveryTimeout)
	defer cancel()
	resp, err := origins.Post(ctx, d.Origin, cmp.Or(d.Path, "/"), d.fields(key), body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	defer time.AfterFunc(answerWait, cancel).Stop()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, answerBytesMax)) // a part of it helps too
	if resp.StatusCode/100 == 2 {
		return nil
	}
	shown := strings.Join(strings.Fields(d.withoutSecrets(string(text))), " ")
	delay, _ := retryafter.Parse(resp.Header.Get("Retry-After"), time.Now())
	return &answer{status: resp.StatusCode, text: shown, retryAfter: min(delay, retryAfterMax)}
}

// withoutSecrets hides the path and the header values, which may hold a token. Collectors often quote the request.
func (d *destination) withoutSecrets(text string) string {
	path, query, _ := strings.Cut(d.Path, "?")
	secrets := append(strings.Split(path, "/"), d.Path)
	for parameter := range strings.SplitSeq(query, "&") {
		secrets = append(secrets, parameter[strings.IndexByte(parameter, '=')+1:])
	}
	for name, value := range d.Headers {
		if !strings.EqualFold(name, "content-type") {
			secrets = append(secrets, strings.Fields(value)...)
		}
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	for _, secret := range secrets {
		if len(secret) >= secretBytesMin {
			text = strings.ReplaceAll(text, secret, "***")
		}
	}
	return text
}

// fields returns the headers of a POST.
func (d *destination) fields(key string) []message.Field {
	values := map[string]string{
		"content-type": "application/x-ndjson", "content-encoding": "gzip", "idempotency-key": key, "user-agent": "edge",
	}
	for header, value := range d.Headers {
		values[strings.ToLower(header)] = strings.TrimSpace(value)
	}
	var fields []message.Field
	for header, value := range values {
		fields = append(fields, message.Field{Name: header, Value: value})
	}
	return fields
}
