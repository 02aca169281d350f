package certs

// The cluster's ACME account is just a key: registering a known key returns the existing account (RFC
// 8555 7.3.1). So a node can create the key offline, and agree on it with its peers during a claim.

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"regexp"
	"time"
)

var accountPattern = regexp.MustCompile(`^account-[0-9a-f]{16}$`)

// accountName returns the record name of the account for an email address. It has no dot, so it cannot
// collide with a certificate name.
func accountName(email string) string {
	return "account-" + checksum([]byte(storageName(cmp.Or(email, "default"))))[:16]
}

func (s *settings) accountKey() key { return s.recordKey(accountName(s.Email)) }

// accountVersion returns the Version of a new account. A replacement wins over the account it replaces.
// Otherwise the oldest account wins, because it has ordered the most certificates.
func accountVersion(replaced *record, created time.Time) int64 {
	const generation = 1 << 44 // larger than any Unix time in milliseconds
	end := int64(generation)
	if replaced != nil {
		end = (replaced.Version/generation + 2) * generation
	}
	return end - max(created.UnixMilli(), 1)
}

// getOrCreateAccount returns the account, and creates one in memory if there is none.
func (m *Manager) getOrCreateAccount(s *settings) (*record, error) {
	m.createAccountMu.Lock()
	defer m.createAccountMu.Unlock()
	if account := m.store.get(s.accountKey()); account != nil {
		return account, nil
	}
	return m.createAccount(s.accountKey(), nil)
}

// generateKey returns a new P-256 key, also in PEM.
func generateKey() (*ecdsa.PrivateKey, []byte, error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalECPrivateKey(private)
	return private, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), err
}

// parseAccountKey reads a private key in PEM. An imported account may have any of the usual encodings.
func parseAccountKey(blocks []byte) (crypto.Signer, error) {
	block, _ := pem.Decode(blocks)
	if block == nil {
		return nil, errors.New("the account has no key")
	}
	if private, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
		return private, nil
	}
	if private, err := x509.ParsePKCS8PrivateKey(block.Bytes); err == nil {
		if signer, ok := private.(crypto.Signer); ok {
			return signer, nil
		}
	}
	return x509.ParseECPrivateKey(block.Bytes)
}

func (m *Manager) createAccount(k key, replaced *record) (*record, error) {
	_, keyPEM, err := generateKey()
	if err != nil {
		return nil, err
	}
	r, err := newRecord(header{summary: summary{k, revision{Version: accountVersion(replaced, time.Now())}}}, keyPEM)
	if err != nil {
		return nil, err
	}
	if _, err := m.store.put(r); err != nil {
		return nil, err
	}
	return m.store.get(k), nil
}
