package certs

// import.go imports DATA/acme, where certmagic kept its files in earlier releases. The directory is
// left unchanged, so that it still works after a downgrade.

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

// importMarkerFile lists the checksums of the imported keys. It prevents importing a replaced and
// possibly revoked certificate again, but allows one obtained during a downgrade.
const importMarkerFile = "imported"

// certmagicMetadata is certmagic's NAME.json.
type certmagicMetadata struct {
	Names  []string         `json:"sans"`
	Issuer acme.Certificate `json:"issuer_data"`
}

func (s *store) importLegacy(dir string) {
	marker := filepath.Join(s.dir, importMarkerFile)
	list, _ := os.ReadFile(marker) // without it everything is imported
	done := strings.Fields(string(list))
	before := len(done)
	for _, file := range append(glob(dir, "certificates/*/*/*.key"), glob(dir, "acme/*/users/*/*.key")...) {
		keyPEM, err := os.ReadFile(filepath.Join(dir, file))
		sum := checksum(append([]byte(file), keyPEM...))
		if slices.Contains(done, sum) {
			continue
		}
		var r *record
		if err == nil {
			r, err = readLegacy(dir, file, keyPEM)
		}
		if r.valid(time.Now()) {
			_, err = s.put(r)
		}
		if err != nil {
			s.skipDamaged(filepath.Join(dir, file), err)
		}
		if _, unreadable := errors.AsType[*fs.PathError](err); !unreadable {
			done = append(done, sum)
		}
	}
	if len(done) > before && s.flush(context.Background()) {
		s.log.Info("imported ACME certificates and accounts", "from", dir, "keys", len(done)-before)
		_ = writePrivate(marker, []byte(strings.Join(done, "\n")+"\n")) // on failure, the next startup imports again
	}
}

// readLegacy builds the record for a key file: certificates/CA/NAME/NAME.key or
// acme/CA/users/EMAIL/USER.key.
func readLegacy(dir, file string, keyPEM []byte) (*record, error) {
	parts, stem := strings.Split(file, "/"), filepath.Join(dir, strings.TrimSuffix(file, ".key"))
	var h header
	h.CA = parts[1]
	if parts[0] == "acme" {
		info, err := os.Stat(stem + ".key")
		if err != nil {
			return nil, err
		}
		h.Name, h.Version = accountName(parts[3]), accountVersion(nil, info.ModTime())
		return newRecord(h, keyPEM)
	}
	chain, err := os.ReadFile(stem + ".crt")
	if err != nil {
		return nil, err
	}
	var metadata certmagicMetadata
	if data, err := os.ReadFile(stem + ".json"); err == nil && json.Unmarshal(data, &metadata) == nil {
		h.Account = metadata.Issuer.Account
	}
	h.Name = strings.Replace(parts[2], "wildcard_.", "*.", 1)
	return newRecord(h, joinLines(keyPEM, chain))
}
