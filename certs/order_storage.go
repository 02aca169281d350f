package certs

// order_storage.go implements certmagic.Storage for one order. It is in memory because certmagic writes
// key and chain separately, and only the complete pair may reach the disk.

import (
	"context"
	"encoding/json"
	"io/fs"
	"path"
	"strings"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3/acme"
)

// An order has one account and one certificate, so the top directory and the extension of a
// storage key identify a file.
const (
	storageAccount    = "acme.json"
	storageAccountKey = "acme.key"
	storageChain      = "certificates.crt"
	storagePrivateKey = "certificates.key"
	storageMetadata   = "certificates.json"
	storageChallenge  = "challenge"
)

func storageEntryName(storageKey string) string {
	if path.Base(path.Dir(storageKey)) == "challenge_tokens" {
		return storageChallenge
	}
	top, _, _ := strings.Cut(storageKey, "/")
	return top + path.Ext(storageKey)
}

// memStorage implements certmagic.Storage. It is not safe for concurrent use.
type memStorage struct {
	entries           map[string][]byte
	announceChallenge func(context.Context, challenge) error
	activeChallenge   challenge
}

// Store stores a value, or announces it if it is a challenge. certmagic starts the validation only
// after Store has returned.
func (s *memStorage) Store(ctx context.Context, storageKey string, value []byte) error {
	if slot := storageEntryName(storageKey); slot != storageChallenge {
		s.entries[slot] = value
		return nil
	}
	var c acme.Challenge
	if err := json.Unmarshal(value, &c); err != nil {
		return err
	}
	s.activeChallenge = challenge{Type: c.Type, Name: c.Identifier.Value, Response: c.KeyAuthorization}
	return s.announceChallenge(ctx, s.activeChallenge)
}

// Delete withdraws a challenge. It refuses to delete the account, or certmagic would register its own.
func (s *memStorage) Delete(ctx context.Context, storageKey string) error {
	if storageEntryName(storageKey) != storageChallenge {
		return fs.ErrPermission
	}
	s.activeChallenge.Done = true
	return s.announceChallenge(ctx, s.activeChallenge)
}

func (s *memStorage) Load(_ context.Context, storageKey string) ([]byte, error) {
	if value := s.entries[storageEntryName(storageKey)]; value != nil {
		return value, nil
	}
	return nil, fs.ErrNotExist
}

func (s *memStorage) Exists(_ context.Context, storageKey string) bool {
	return s.entries[storageEntryName(storageKey)] != nil
}

func (*memStorage) List(context.Context, string, bool) ([]string, error) { return nil, fs.ErrNotExist }

func (*memStorage) Stat(context.Context, string) (certmagic.KeyInfo, error) {
	return certmagic.KeyInfo{}, fs.ErrNotExist
}

// Lock and Unlock do nothing, because the claim replaces locking.
func (*memStorage) Lock(context.Context, string) error   { return nil }
func (*memStorage) Unlock(context.Context, string) error { return nil }
