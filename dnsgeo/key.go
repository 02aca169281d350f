package dnsgeo

// key.go reads and writes a zone's key file, which must be the same on all responders. It holds PKCS #8
// private keys as PEM blocks, whose headers name the zone and mark the signing key. All keys are
// published, but only one signs.

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"edgecdn/internal/durable"
	"edgecdn/internal/inplace"
	"edgecdn/internal/textfile"
)

const (
	keysMax          = 8 // per zone
	keyFileBytesMax  = 64 << 10
	keyFlags         = 257 // zone key and secure entry point: one key is both KSK and ZSK
	pemBlockType     = "PRIVATE KEY"
	pemHeaderZone    = "Zone"
	pemHeaderSigns   = "Signs"
	pemHeaderCreated = "Created"
)

// Key is one of a zone's keys: ECDSA P-256 with SHA-256 (algorithm 13).
type Key struct {
	Zone    string // fully qualified, in lower case
	Signs   bool   // this is the signing key
	Created time.Time
	private *ecdsa.PrivateKey
	public  *dns.DNSKEY
	tag     uint16
}

// NewKey generates a key for a zone.
func NewKey(zone string, now time.Time) (*Key, error) {
	if _, ok := dns.IsDomainName(zone); !ok || zone == "" {
		return nil, fmt.Errorf("dns: %q is not a valid zone name", zone)
	}
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("dns: generate a key: %w", err)
	}
	return keyFromPrivate(zone, private, now)
}

func keyFromPrivate(zone string, private *ecdsa.PrivateKey, created time.Time) (*Key, error) {
	point, err := private.PublicKey.Bytes()
	if err != nil || len(point) != 65 {
		return nil, errors.New("dns: a zone key must use ECDSA P-256")
	}
	zone = dns.CanonicalName(zone)
	k := &Key{Zone: zone, Created: created, private: private, public: &dns.DNSKEY{
		Hdr:   dns.RR_Header{Name: zone, Rrtype: dns.TypeDNSKEY, Class: dns.ClassINET},
		Flags: keyFlags, Protocol: 3, Algorithm: dns.ECDSAP256SHA256,
		PublicKey: base64.StdEncoding.EncodeToString(point[1:]), // without the leading 0x04 (RFC 6605 4)
	}}
	k.tag = k.public.KeyTag()
	return k, nil
}

// Tag returns the key tag (RFC 4034 Appendix B), which identifies the key to operators.
func (k *Key) Tag() uint16 { return k.tag }

// DS returns the DS record for the parent zone, in zone file syntax.
func (k *Key) DS() string {
	ds := k.public.ToDS(dns.SHA256)
	ds.Hdr.Ttl = keyTTL
	return ds.String()
}

// DNSKEY returns the public key in zone file syntax, for use as a trust anchor.
func (k *Key) DNSKEY() string {
	public := *k.public
	public.Hdr.Ttl = keyTTL
	return public.String()
}

// ReadKeys reads a zone's key file, which must have exactly one signing key.
func ReadKeys(path, zone string) ([]*Key, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("dns: keys of %s: %w", zone, err)
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, fmt.Errorf("dns: keys of %s: %w", zone, err)
	}
	if !info.Mode().IsRegular() || info.Size() > keyFileBytesMax {
		return nil, fmt.Errorf("dns: keys of %s: %s is not a regular file, or is too large", zone, path)
	}
	if textfile.OpenToOthers(info.Mode()) {
		return nil, fmt.Errorf("dns: keys of %s: other users can read or write %s: restrict it with chmod 600, or in a Kubernetes volume with defaultMode: 0440", zone, path)
	}
	text, err := textfile.ReadFrom(inplace.Reader(file), path, keyFileBytesMax)
	if err != nil {
		return nil, fmt.Errorf("dns: keys of %s: %w", zone, err)
	}
	keys, err := parseKeys([]byte(text), zone)
	if err != nil {
		return nil, fmt.Errorf("dns: keys of %s: %s: %w", zone, path, err)
	}
	return keys, nil
}

func parseKeys(text []byte, zone string) ([]*Key, error) {
	if bytes.HasPrefix(text, []byte("Private-key-format:")) || !bytes.Contains(text, []byte("-----BEGIN")) && bytes.Contains(text, []byte("DNSKEY")) {
		return nil, fmt.Errorf("is a BIND key, which is not supported: create a key with edge dns key new %s, and replace the old key as described in docs/guides/dnssec.md", strings.TrimSuffix(zone, "."))
	}
	// Accept files that were concatenated without a final newline.
	text = bytes.ReplaceAll(text, []byte("----------BEGIN"), []byte("-----\n-----BEGIN"))
	var keys []*Key
	for {
		block, rest := pem.Decode(text)
		if block == nil {
			break
		}
		text = rest
		key, err := parseKey(block)
		if err != nil {
			return nil, fmt.Errorf("key %d: %w", len(keys)+1, err)
		}
		if key.Zone != dns.CanonicalName(zone) {
			return nil, fmt.Errorf("key %d belongs to the zone %s", len(keys)+1, key.Zone)
		}
		if len(keys) == keysMax {
			return nil, fmt.Errorf("more than %d keys", keysMax)
		}
		if slices.ContainsFunc(keys, func(k *Key) bool { return k.tag == key.tag }) {
			return nil, fmt.Errorf("two keys have the tag %d: remove one", key.tag)
		}
		keys = append(keys, key)
	}
	if len(bytes.TrimSpace(text)) > 0 {
		return nil, errors.New("the file contains text that is not a PEM block")
	}
	signing := 0
	for _, k := range keys {
		if k.Signs {
			signing++
		}
	}
	if signing != 1 {
		return nil, fmt.Errorf("%d of %d keys are signing keys: exactly one must have %s: yes", signing, len(keys), pemHeaderSigns)
	}
	return keys, nil
}

func parseKey(block *pem.Block) (*Key, error) {
	if block.Type != pemBlockType {
		return nil, fmt.Errorf("the PEM block %q is not a private key", block.Type)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	private, ok := parsed.(*ecdsa.PrivateKey)
	if !ok || private.Curve != elliptic.P256() {
		return nil, errors.New("the key does not use ECDSA P-256 (algorithm 13)")
	}
	if _, ok := dns.IsDomainName(block.Headers[pemHeaderZone]); !ok || block.Headers[pemHeaderZone] == "" {
		return nil, fmt.Errorf("the %s header is not a valid zone name", pemHeaderZone)
	}
	created, err := time.Parse(time.RFC3339, block.Headers[pemHeaderCreated])
	if err != nil {
		return nil, fmt.Errorf("the %s header: %w", pemHeaderCreated, err)
	}
	key, err := keyFromPrivate(block.Headers[pemHeaderZone], private, created)
	if err != nil {
		return nil, err
	}
	switch block.Headers[pemHeaderSigns] {
	case "yes":
		key.Signs = true
	case "no":
	default:
		return nil, fmt.Errorf("the %s header is %q: use yes or no", pemHeaderSigns, block.Headers[pemHeaderSigns])
	}
	return key, nil
}

// WriteKeys atomically replaces a zone's key file. Only its owner can read the file.
func WriteKeys(path string, keys []*Key) error {
	var text bytes.Buffer
	for _, k := range keys {
		der, err := x509.MarshalPKCS8PrivateKey(k.private)
		if err != nil {
			return fmt.Errorf("dns: write keys: %w", err)
		}
		signs := "no"
		if k.Signs {
			signs = "yes"
		}
		_ = pem.Encode(&text, &pem.Block{Type: pemBlockType, Bytes: der, Headers: map[string]string{ // writing to a buffer cannot fail
			pemHeaderZone: k.Zone, pemHeaderSigns: signs, pemHeaderCreated: k.Created.UTC().Format(time.RFC3339),
		}})
	}
	if _, err := parseKeys(text.Bytes(), keys[0].Zone); err != nil {
		return fmt.Errorf("dns: write keys: %w", err)
	}
	if err := durable.WriteFile(path, text.Bytes(), 0o600); err != nil {
		return fmt.Errorf("dns: write keys: %w", err)
	}
	return nil
}

// AddKey generates a key and adds it to a zone's key file. It becomes the signing key only if it is the
// first.
func AddKey(path, zone string, now time.Time) (*Key, error) {
	keys, err := ReadKeys(path, zone)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	key, err := NewKey(zone, now)
	for err == nil && slices.ContainsFunc(keys, func(k *Key) bool { return k.tag == key.tag }) {
		key, err = NewKey(zone, now) // tags have 16 bits, and duplicates slow down validators
	}
	if err != nil {
		return nil, err
	}
	key.Signs = len(keys) == 0
	return key, WriteKeys(path, append(keys, key))
}

// SetSigningKey makes the key with the given tag the signing key.
func SetSigningKey(path, zone string, tag uint16) error {
	keys, err := ReadKeys(path, zone)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(keys, func(k *Key) bool { return k.tag == tag }) {
		return fmt.Errorf("dns: %s has no key with the tag %d", path, tag)
	}
	for _, k := range keys {
		k.Signs = k.tag == tag
	}
	return WriteKeys(path, keys)
}

// RemoveKey removes a key from the file. It refuses to remove the signing key.
func RemoveKey(path, zone string, tag uint16) error {
	keys, err := ReadKeys(path, zone)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(keys, func(k *Key) bool { return k.tag == tag })
	if at < 0 {
		return fmt.Errorf("dns: %s has no key with the tag %d", path, tag)
	}
	if keys[at].Signs {
		return fmt.Errorf("dns: key %d is the signing key: switch signing to another key first", tag)
	}
	return WriteKeys(path, slices.Delete(keys, at, at+1))
}
