package signedurl

// cloudfront.go verifies URLs that were signed for Amazon CloudFront with an RSA key.

import (
	"crypto"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"edgecdn/internal/glob"
	"edgecdn/internal/pemfile"
	"edgecdn/internal/target"
)

// cloudFrontKeys are public keys by Key-Pair-Id.
type cloudFrontKeys map[string]*rsa.PublicKey

var cloudFrontParameters = []string{"Expires", "Policy", "Signature", "Key-Pair-Id", "Hash-Algorithm"}

var cloudFrontHashes = map[string]crypto.Hash{"": crypto.SHA1, "SHA1": crypto.SHA1, "SHA256": crypto.SHA256}

// decodeCloudFront reads CloudFront's variant of base64.
func decodeCloudFront(text string) ([]byte, error) {
	return base64.RawURLEncoding.DecodeString(strings.ReplaceAll(strings.TrimRight(text, "_"), "~", "_"))
}

func loadCloudFrontKeys(files map[string]string) (cloudFrontKeys, error) {
	keys := cloudFrontKeys{}
	for id, name := range files {
		file, err := pemfile.Read(name)
		if err == nil {
			keys[id], err = file.RSAPublicKey()
		}
		if err != nil {
			return cloudFrontKeys{}, err
		}
	}
	return keys, nil
}

// verify implements Verifier.Verify for CloudFront. A canned policy is rebuilt from the URL; a custom
// policy is in the Policy parameter.
func (keys cloudFrontKeys) verify(r *Request, now time.Time) (string, error) {
	get := func(name string) string {
		value, _ := parameterValue(r.Target, name)
		return string(appendUnescaped(nil, value))
	}
	signs := func(policy []byte) bool {
		key, algorithm := keys[get("Key-Pair-Id")], cloudFrontHashes[get("Hash-Algorithm")]
		signature, err := decodeCloudFront(get("Signature"))
		if key == nil || algorithm == 0 || err != nil {
			return false
		}
		h := algorithm.New()
		_, _ = h.Write(policy) // never fails
		return rsa.VerifyPKCS1v15(key, algorithm, h.Sum(nil), signature) == nil
	}
	unsigned := withoutParameters(r.Target, cloudFrontParameters...)
	if encoded := get("Policy"); encoded != "" {
		policy, err := decodeCloudFront(encoded)
		if err != nil || !signs(policy) {
			return "", ErrSignature
		}
		return unsigned, checkCustomPolicy(policy, r, unsigned, now)
	}
	expires, err := strconv.ParseInt(get("Expires"), 10, 64)
	canned := `{"Statement":[{"Resource":"` + r.Scheme + "://" + r.Host + unsigned + `","Condition":{"DateLessThan":{"AWS:EpochTime":` + get("Expires") + `}}}]}`
	switch {
	case err != nil || !signs([]byte(canned)):
		return "", ErrSignature
	case now.Unix() >= expires:
		return "", ErrExpired
	}
	return unsigned, nil
}

func checkCustomPolicy(text []byte, r *Request, unsigned string, now time.Time) error {
	var policy struct {
		Statement []struct {
			Resource  *string // nil matches every URL
			Condition struct {
				DateLessThan, DateGreaterThan struct {
					Seconds int64 `json:"AWS:EpochTime"`
				}
				IPAddress *struct {
					Network string `json:"AWS:SourceIp"`
				}
			}
		}
	}
	if json.Unmarshal(text, &policy) != nil || len(policy.Statement) != 1 {
		return ErrSignature
	}
	resource, condition := policy.Statement[0].Resource, policy.Statement[0].Condition
	if condition.IPAddress != nil && !coversClient(condition.IPAddress.Network, r.Client.Unmap()) {
		return ErrSignature
	}
	switch {
	case resource != nil && !coversURL(*resource, r, unsigned) || now.Unix() < condition.DateGreaterThan.Seconds:
		return ErrSignature
	case now.Unix() >= condition.DateLessThan.Seconds:
		return ErrExpired
	}
	return nil
}

// coversClient matches a network or a single address. Signers write 0.0.0.0/0 for all
// clients, including those with IPv6.
func coversClient(source string, client netip.Addr) bool {
	if network, err := netip.ParsePrefix(source); err == nil {
		return network.Bits() == 0 || network.Contains(client)
	}
	address, err := netip.ParseAddr(source)
	return err == nil && address.Zone() == "" && address == client
}

// coversURL matches scheme, host, path and query one by one, so that "*.jpg" is not
// satisfied by "/secret?.jpg". A "*" at the very end also covers the parts that follow.
func coversURL(resource string, r *Request, unsigned string) bool {
	open := strings.HasSuffix(resource, "*")
	wantURL, wantQuery, hasQuery := strings.Cut(strings.Replace(resource, `\?`, "?", 1), "?")
	wantScheme, rest, hasScheme := strings.Cut(wantURL, "://")
	if !hasScheme {
		wantScheme, rest = "*", wantURL
	}
	wantHost, wantPath, hasPath := strings.Cut(rest, "/")
	path, query, _ := strings.Cut(unsigned, "?")
	return !target.HasDotSegment(path) && glob.Match(wantScheme, r.Scheme) && glob.Match(strings.ToLower(wantHost), r.Host) &&
		(open && !hasPath && !hasQuery || glob.Match("/"+wantPath, path)) && (open && !hasQuery || glob.Match(wantQuery, query))
}
