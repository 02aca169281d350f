package access

// password.go implements Basic authentication.

import (
	"bytes"
	"context"
	"encoding/base64"
	"net/netip"
	"strings"
	"time"

	"edgecdn/request/route"
)

// credentialsBytesMax limits name and password together: some hashes cost more for long ones.
const credentialsBytesMax = 384

// checkPassword checks an Authorization header without blocking or allocating. NeedsHandler
// means that the password is new, and verifyPassword has to decide.
func (a *Access) checkPassword(p *route.Passwords, authorization string) Verdict {
	var buffer [credentialsBytesMax]byte
	switch name, password, ok := parseBasic(&buffer, authorization); {
	case !ok:
		return a.challenge(p, "a password is required")
	case p.Verified(name, password):
		return Verdict{}
	}
	return Verdict{Action: NeedsHandler}
}

// verifyPassword computes the password's hash. At most half of the cores do that at a
// time, so that guessing cannot stop other requests.
func (a *Access) verifyPassword(ctx context.Context, p *route.Passwords, authorization string, client netip.Addr) Verdict {
	if v := a.checkPassword(p, authorization); v.Action != NeedsHandler {
		return v
	}
	if !a.hashQueue.acquire(ctx, client) {
		return a.queueFullVerdict()
	}
	defer a.hashQueue.release()
	name, password, _ := parseBasic(new([credentialsBytesMax]byte), authorization)
	// A request ahead in the queue may have verified the same password.
	if p.Verified(name, password) || p.Verify(name, password) {
		return Verdict{}
	}
	return a.challenge(p, "wrong user name or password")
}

// recognizePassword reports whether a request that needs no password carries one of the host's
// passwords anyway. If that cannot be decided without hashing, unverified lists the user sets to try.
func recognizePassword(realms []route.Realm, target, authorization string) (recognized bool, unverified []*route.Passwords) {
	var buffer [credentialsBytesMax]byte
	name, password, ok := parseBasic(&buffer, authorization)
	if !ok {
		return false, nil
	}
	for _, realm := range realms {
		if realm.Passwords.Verified(name, password) {
			return true, nil
		}
	}
	for _, realm := range realms {
		if strings.HasPrefix(target, realm.Prefix) && !realm.Passwords.Rejected(name, password) {
			unverified = append(unverified, realm.Passwords)
		}
	}
	return false, unverified
}

// verifyUnsolicitedPassword is like recognizePassword, but hashes the password if necessary. It refuses
// the request only if it gets no hashing slot.
func (a *Access) verifyUnsolicitedPassword(ctx context.Context, realms []route.Realm, target, authorization string, client netip.Addr) (recognized bool, v Verdict) {
	recognized, unverified := recognizePassword(realms, target, authorization)
	if unverified == nil {
		return recognized, v
	}
	if !a.hashQueue.acquire(ctx, client) {
		return false, a.queueFullVerdict()
	}
	defer a.hashQueue.release()
	recognized, unverified = recognizePassword(realms, target, authorization) // the result may have changed during the wait
	name, password, _ := parseBasic(new([credentialsBytesMax]byte), authorization)
	for _, p := range unverified {
		recognized = recognized || p.Verify(name, password)
	}
	return recognized, v
}

func (a *Access) queueFullVerdict() Verdict {
	a.stats.PasswordQueue.Add(1)
	return Verdict{Action: Deny, Status: 503, RetryAfter: time.Second, Reason: "too many password checks are waiting"}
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
