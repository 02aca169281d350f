package admin

// revoked.go keeps the list of revoked tokens. They are identified by hash, so that a new token can
// reuse the name of a revoked one.

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"edgecdn/internal/durable"
)

// RevokedFile is the name of the revocation list in the data directory.
const RevokedFile = "admin.revoked.json"

const (
	revocationsMax         = 1024
	revocationFileBytesMax = 1 << 20
)

// revocation is an entry of the revocation list.
type revocation struct {
	Name   string    `json:"name"`
	SHA256 string    `json:"sha256"`
	Time   time.Time `json:"time"`
	By     string    `json:"by"`
}

// revocationList holds the revoked tokens in memory and persists them to a file.
type revocationList struct {
	mu      sync.RWMutex
	path    string
	entries []revocation
	byHash  map[[32]byte]time.Time
}

// openRevocationList loads the list. A missing file is an empty list. An unreadable file is an error,
// so that damage to it cannot make revoked tokens valid again.
func openRevocationList(dataDir string) (*revocationList, error) {
	r := &revocationList{path: filepath.Join(dataDir, RevokedFile), byHash: map[[32]byte]time.Time{}}
	info, err := os.Stat(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil && info.Size() > revocationFileBytesMax {
		err = fmt.Errorf("the file has %d bytes, and the limit is %d", info.Size(), revocationFileBytesMax)
	}
	var b []byte
	if err == nil {
		b, err = os.ReadFile(r.path)
	}
	if err == nil {
		err = json.Unmarshal(b, &r.entries)
	}
	for i := 0; err == nil && i < len(r.entries); i++ {
		var sum [32]byte
		sum, err = parseTokenHash(r.entries[i].SHA256)
		r.byHash[sum] = r.entries[i].Time
	}
	if err != nil {
		return nil, fmt.Errorf("admin: list of revoked tokens %s: %w: fix the file, or remove the revoked tokens from the configuration and delete the file", r.path, err)
	}
	return r, nil
}

// revokedAt returns when the token with the given hash was revoked, if it was.
func (r *revocationList) revokedAt(hash [32]byte) (time.Time, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	t, ok := r.byHash[hash]
	return t, ok
}

// add revokes a token. The revocation takes effect in memory even if it cannot be saved.
func (r *revocationList) add(hash [32]byte, name, by string, now time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, duplicate := r.byHash[hash]; duplicate {
		return nil
	}
	r.byHash[hash] = now
	r.entries = append(r.entries, revocation{Name: name, SHA256: hex.EncodeToString(hash[:]), Time: now.UTC(), By: by})
	if len(r.entries) > revocationsMax {
		return fmt.Errorf("admin: more than %d tokens are revoked, so this revocation lasts only until the next start: remove revoked tokens from the configuration, stop the node and delete their lines from %s", revocationsMax, r.path)
	}
	b, err := json.MarshalIndent(r.entries, "", "  ")
	if err != nil {
		return fmt.Errorf("admin: list of revoked tokens: %w", err)
	}
	if err := durable.WriteFile(r.path, append(b, '\n'), 0o600); err != nil {
		return fmt.Errorf("admin: the token is revoked only until the next start, because the list could not be written: %w", err)
	}
	return nil
}

// Revoke applies a revocation from another node. hash is the token's SHA-256 in hexadecimal. Revoking a
// token twice is not an error.
func (s *Server) Revoke(hash, name, node string) error {
	sum, err := parseTokenHash(hash)
	if err != nil {
		return fmt.Errorf("admin: %.80q is not a valid token hash", hash)
	}
	return s.revocations.add(sum, name, "node "+node, time.Now())
}

// parseTokenHash parses a token's SHA-256 in hexadecimal.
func parseTokenHash(text string) ([32]byte, error) {
	sum, err := hex.DecodeString(text)
	if err != nil || len(sum) != 32 {
		return [32]byte{}, errors.New("sha256 is not 64 hexadecimal digits")
	}
	return [32]byte(sum), nil
}
