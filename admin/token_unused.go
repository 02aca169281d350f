package admin

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"
	"slices"
)

// unusedTokenSuffix marks a generated token that admin.tokens has replaced. The file is kept because
// the token becomes valid again if admin.tokens is removed.
const unusedTokenSuffix = ".unused"

// renameUnusedToken keeps operators from picking up a token that no longer works.
func (s *Server) renameUnusedToken() {
	path := filepath.Join(s.sources.DataDir, TokenFile)
	token, err := ReadToken(path)
	if err != nil || len(s.cfg.Tokens) == 0 {
		return
	}
	hash := sha256.Sum256([]byte(token))
	valid := slices.ContainsFunc(s.activeConfig.Load().credentials, func(c *credential) bool { return c.hash == hash })
	if !valid && os.Rename(path, path+unusedTokenSuffix) == nil {
		s.log.Info("admin: renamed the generated token, which admin.tokens does not list", "file", path+unusedTokenSuffix)
	}
}

// warnIfTokenDisabled logs a warning if a reload disables the generated token.
func (s *Server) warnIfTokenDisabled(next *activeConfig) {
	last := s.activeConfig.Load()
	if last == nil || len(last.credentials) == 0 || !last.credentials[0].fromTokenFile {
		return
	}
	generated := last.credentials[0].hash
	if !slices.ContainsFunc(next.credentials, func(c *credential) bool { return c.fromTokenFile || c.hash == generated }) {
		s.log.Warn("admin: admin.tokens has disabled the generated token: to keep it, add an entry with its hash", "sha256", hex.EncodeToString(generated[:]))
	}
}
