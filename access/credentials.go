package access

// credentials.go checks signed URLs and passwords.

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"strings"
	"time"

	"edgecdn/route"
)

const (
	// credentialsBytesMax limits name and password together: some hashes cost more for long ones.
	credentialsBytesMax = 384
	// passwordQueueMax limits the requests that wait for a password hash, passwordWaitMax their wait.
	passwordQueueMax = 256
	passwordWaitMax  = 10 * time.Second
)

// CheckSignature verifies a signed URL and returns the target without its signature.
func (a *Access) CheckSignature(s *route.Signature, r *route.Request) (target string, v Verdict) {
	target, err := s.Verify(r, time.Now())
	if err == nil {
		return target, Verdict{}
	}
	a.stats.Signatures.Add(1)
	v = Verdict{Action: Deny, Status: 403, Reason: err.Error()}
	if errors.Is(err, route.ErrExpired) {
		v.Status = 410
	}
	return r.Target, v
}

// CheckPassword judges an Authorization field without blocking or allocating. NeedsHandler
// means that the password is new, and VerifyPassword has to decide.
func (a *Access) CheckPassword(p *route.Passwords, authorization string) Verdict {
	var buffer [credentialsBytesMax]byte
	switch name, password, ok := parseBasic(&buffer, authorization); {
	case !ok:
		return a.challenge(p, "a password is required")
	case p.Verified(name, password):
		return Verdict{}
	}
	return Verdict{Action: NeedsHandler}
}

// VerifyPassword computes the password's hash. At most half of the cores do that at a
// time, so that guessing cannot stop other requests.
func (a *Access) VerifyPassword(ctx context.Context, p *route.Passwords, authorization string) Verdict {
	if v := a.CheckPassword(p, authorization); v.Action != NeedsHandler {
		return v
	}
	if !a.waitForHasher(ctx) {
		a.stats.PasswordQueue.Add(1)
		return Verdict{Action: Deny, Status: 503, RetryAfter: time.Second, Reason: "too many password checks are waiting"}
	}
	defer func() { <-a.hashers }()
	name, password, _ := parseBasic(new([credentialsBytesMax]byte), authorization)
	// A request ahead in the queue may have verified the same password.
	if p.Verified(name, password) || p.Verify(name, password) {
		return Verdict{}
	}
	return a.challenge(p, "wrong user name or password")
}

func (a *Access) waitForHasher(ctx context.Context) bool {
	defer a.waiting.Add(-1)
	if a.waiting.Add(1) > passwordQueueMax {
		return false
	}
	select {
	case a.hashers <- struct{}{}:
		return true
	case <-time.After(passwordWaitMax):
	case <-ctx.Done():
	}
	return false
}

func (a *Access) challenge(p *route.Passwords, reason string) Verdict {
	a.stats.Passwords.Add(1)
	return Verdict{Action: Deny, Status: 401, Challenge: p.Challenge, Reason: reason}
}

// parseBasic decodes Basic credentials (RFC 7617) into buffer.
func parseBasic(buffer *[credentialsBytesMax]byte, authorization string) (name, password []byte, ok bool) {
	scheme, encoded, _ := strings.Cut(authorization, " ")
	encoded = strings.Trim(encoded, " =")
	if !strings.EqualFold(scheme, "Basic") || len(encoded) > base64.RawStdEncoding.EncodedLen(len(buffer)) {
		return nil, nil, false
	}
	n, err := base64.RawStdEncoding.Decode(buffer[:], []byte(encoded))
	name, password, ok = bytes.Cut(buffer[:n], []byte(":"))
	return name, password, ok && err == nil
}
