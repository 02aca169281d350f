package admin

import (
	"crypto/sha256"
	"os"
	"path/filepath"
	"slices"
)

// unusedSuffix marks a generated token that admin.tokens has replaced. The file is kept because
// the token becomes valid again if admin.tokens is removed.
const unusedSuffix = ".unused"

// renameUnusedToken keeps operators from picking up a token that no longer works.
func (s *Server) renameUnusedToken() {
	path := filepath.Join(s.src.Data, TokenFile)
	token, err := ReadToken(path)
	if err != nil || len(s.cfg.Tokens) == 0 {
		return
	}
	hash := sha256.Sum256([]byte(token))
	valid := slices.ContainsFunc(s.live.Load().credentials, func(c *credential) bool { return c.hash == hash })
	if !valid && os.Rename(path, path+unusedSuffix) == nil {
		s.log.Info("admin: renamed the generated token, which admin.tokens does not list", "file", path+unusedSuffix)
	}
}
