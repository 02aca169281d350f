package admin

// Tokens that were revoked while the node ran. They are known by their hash, so
// that a new token may have the name of an old one.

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

// RevokedFile is the name, under the data directory, of the list of revoked tokens.
const RevokedFile = "admin.revoked.json"

const (
	revokedMax      = 1024
	revokedBytesMax = 1 << 20
)

// revocation is an entry of the list.
type revocation struct {
	Name   string    `json:"name"`
	SHA256 string    `json:"sha256"`
	Time   time.Time `json:"time"`
	By     string    `json:"by"`
}

// revoked is the list, in memory and on disk.
type revocationList struct {
	mu      sync.RWMutex
	path    string
	entries []revocation
	byHash  map[[32]byte]time.Time
}

// openRevoked reads the list; one that is not there is empty. A list that cannot
// be read is an error: nobody who was shut out comes back by a damaged file.
func openRevocationList(dataDir string) (*revocationList, error) {
	r := &revocationList{path: filepath.Join(dataDir, RevokedFile), byHash: map[[32]byte]time.Time{}}
	info, err := os.Stat(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil && info.Size() > revokedBytesMax {
		err = fmt.Errorf("the file has %d bytes, and the limit is %d", info.Size(), revokedBytesMax)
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
		var n int
		if n, err = hex.Decode(sum[:], []byte(r.entries[i].SHA256)); err == nil && n != len(sum) {
			err = errors.New("sha256 is not 64 hexadecimal digits")
		}
		r.byHash[sum] = r.entries[i].Time
	}
	if err != nil {
		return nil, fmt.Errorf("admin: list of revoked tokens %s: %w: fix the file, or remove the revoked tokens from the configuration and delete the file", r.path, err)
	}
	return r, nil
}

// at returns when the token of that hash was revoked.
func (r *revocationList) revokedAt(hash [32]byte) (time.Time, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	t, ok := r.byHash[hash]
	return t, ok
}

// add revokes a token. It is revoked in memory even where it cannot be written.
func (r *revocationList) add(hash [32]byte, name, by string, now time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, duplicate := r.byHash[hash]; duplicate {
		return nil
	}
	r.byHash[hash] = now
	r.entries = append(r.entries, revocation{Name: name, SHA256: hex.EncodeToString(hash[:]), Time: now.UTC(), By: by})
	if len(r.entries) > revokedMax {
		return fmt.Errorf("admin: more than %d tokens are revoked, so this revocation lasts only until the next start: remove revoked tokens from the configuration, stop the node and delete their lines from %s", revokedMax, r.path)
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

// Revoke shuts out a token that was revoked on another node, by its hash in
// hexadecimal. One that is revoked already is no error.
func (s *Server) Revoke(hash, name, node string) error {
	var sum [32]byte
	if n, err := hex.Decode(sum[:], []byte(hash[:min(len(hash), 64)])); err != nil || n != len(sum) || len(hash) != 64 {
		return fmt.Errorf("admin: %.80q is not a valid token hash", hash)
	}
	return s.revoked.add(sum, name, "node "+node, time.Now())
}
