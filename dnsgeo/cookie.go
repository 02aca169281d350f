package dnsgeo

// cookie.go verifies DNS cookies (RFC 7873) and issues them in the interoperable format of RFC 9018. A
// valid cookie proves that the client's address is not spoofed, so the client is exempt from response
// rate limiting.

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
	"time"
)

const (
	cookieClientBytes = 8
	cookieServerBytes = 16 // version 1, three reserved bytes, timestamp, hash (RFC 9018 4)
	cookieBytes       = cookieClientBytes + cookieServerBytes
	cookieBytesMax    = 40 // RFC 7873 4: client 8, server 8 to 32

	// A cookie is valid for an hour, may be up to five minutes in the future, and is renewed after half
	// an hour (RFC 9018 4.3).
	cookieAgeMax       = time.Hour
	cookieClockSkewMax = 5 * time.Minute
	cookieRenewAge     = 30 * time.Minute
)

// cookieStatus is the result of verifying a query's COOKIE option.
type cookieStatus uint8

const (
	cookieNone         cookieStatus = iota // no option
	cookieMalformed                        // invalid length: FORMERR (RFC 7873 5.2.2)
	cookieClientOnly                       // no server cookie
	cookieInvalid                          // the server cookie is invalid or expired
	cookieValid                            // valid
	cookieNeedsRenewal                     // valid, but due for renewal
)

// verified reports whether the cookie proves the client's address.
func (v cookieStatus) verified() bool { return v >= cookieValid }

// cookieKeys issues and verifies cookies. The first key issues them. The others come from earlier
// secrets, and are accepted until those are removed from the configuration.
type cookieKeys struct{ keys []sipKey }

// newCookieKeys derives keys with HKDF from the secrets that all responders share. Responders thus
// accept each other's cookies, and a cookie cannot reveal the secret.
func newCookieKeys(secrets ...[]byte) (*cookieKeys, error) {
	k := new(cookieKeys)
	for _, secret := range secrets {
		key, err := hkdf.Key(sha256.New, secret, nil, "edge dns cookie 1", 16)
		if err != nil {
			return nil, fmt.Errorf("dns: derive a key for cookies: %w", err)
		}
		k.keys = append(k.keys, sipKeyOf([16]byte(key)))
	}
	return k, nil
}

// hash computes the hash of a server cookie from the client cookie, version, reserved bytes, timestamp
// and client address (RFC 9018 4.4).
func (k *cookieKeys) hash(key sipKey, client, head []byte, from netip.Addr) uint64 {
	var data [cookieClientBytes + 8 + 16]byte
	n := copy(data[:], client[:cookieClientBytes])
	n += copy(data[n:], head[:8])
	if from = from.Unmap(); from.Is4() {
		a := from.As4()
		n += copy(data[n:], a[:])
	} else {
		a := from.As16()
		n += copy(data[n:], a[:])
	}
	return siphash(key, data[:n])
}

// verify checks the data of a COOKIE option.
func (k *cookieKeys) verify(option []byte, from netip.Addr, now time.Time) cookieStatus {
	switch n := len(option); {
	case n == cookieClientBytes:
		return cookieClientOnly
	case n < cookieClientBytes+8 || n > cookieBytesMax:
		return cookieMalformed
	case n != cookieBytes || option[cookieClientBytes] != 1:
		return cookieInvalid
	}
	server := option[cookieClientBytes:]
	// Serial arithmetic: the field wraps in 2106 (RFC 9018 4.3).
	age := time.Duration(int32(uint32(now.Unix())-binary.BigEndian.Uint32(server[4:8]))) * time.Second
	if age > cookieAgeMax || age < -cookieClockSkewMax {
		return cookieInvalid
	}
	// The hash is stored in little-endian order, as in the examples of RFC 9018.
	got := binary.LittleEndian.Uint64(server[8:16])
	for i, key := range k.keys {
		// Comparing one word takes constant time.
		if k.hash(key, option, server, from) == got {
			if i > 0 || age > cookieRenewAge {
				return cookieNeedsRenewal
			}
			return cookieValid
		}
	}
	return cookieInvalid
}

// issue writes the client cookie and a new server cookie to dst, which must hold cookieBytes bytes.
func (k *cookieKeys) issue(dst, client []byte, from netip.Addr, now time.Time) {
	copy(dst, client[:cookieClientBytes])
	server := dst[cookieClientBytes:cookieBytes]
	copy(server, []byte{1, 0, 0, 0})
	binary.BigEndian.PutUint32(server[4:8], uint32(now.Unix()))
	binary.LittleEndian.PutUint64(server[8:16], k.hash(k.keys[0], client, server, from))
}
