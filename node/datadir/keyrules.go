package datadir

// keyrules.go detects changes to the cache key rules, on a reload or across a restart. A purge by URL
// finds objects by the current rules, so objects that may have been stored under other rules must not
// be served. A change to a host's cache.key.query invalidates its objects with a query in their key. A
// change to cache.key.host invalidates all its objects.

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"edgecdn/internal/diskwait"
	"edgecdn/internal/durable"
	"edgecdn/purge"
	"edgecdn/request/route"
)

const (
	// KeyRulesFile is relative to the data directory.
	KeyRulesFile    = "hostkeys.json"
	keyRulesVersion = 1
	// LegacyKeyRulesFile is the first release's file, which held up to 64 sets of rules. It is read
	// once and then removed.
	LegacyKeyRulesFile = "keyrules.json"
)

// KeyRules holds the current cache key rules and saves them in KeyRulesFile.
type KeyRules struct {
	path                string
	purgeLogIncarnation string // of the purge log; the store is emptied when it changes
	fileContents        []byte // the file's current contents
	rules               route.KeyRules
	Writes              *diskwait.Writes // may be nil
	// PreviousHosts has the names of each host when the node last ran.
	PreviousHosts [][]string
}

// Rules returns the current rules, or nil if the saved rules could not be read.
func (k *KeyRules) Rules() route.KeyRules { return k.rules }

// keyRulesOnDisk is the format of KeyRulesFile.
type keyRulesOnDisk struct {
	Version int            `json:"version"`
	Log     string         `json:"log"`
	Hosts   route.KeyRules `json:"hosts"`
}

// withChecksum appends a checksum to a JSON object, as its last field.
func withChecksum(object []byte) []byte {
	fields := object[: len(object)-1 : len(object)-1]
	return fmt.Appendf(fields, `%s%d}`, checksumField, crc32.ChecksumIEEE(fields))
}

const checksumField = `,"checksum":`

// isDamaged reports whether text has a checksum that does not match.
func isDamaged(text []byte) bool {
	end := bytes.LastIndex(text, []byte(checksumField))
	return end >= 0 && !bytes.Equal(text, withChecksum(text[:end+1]))
}

// OpenKeyRules reads the rules of the previous run. order must be higher than the order of every stored
// object. If the previous rules are unknown, no stored object is served.
func OpenKeyRules(data string, log *purge.Log, hosts []route.Host, order uint64) (*KeyRules, error) {
	k := &KeyRules{path: filepath.Join(data, KeyRulesFile), purgeLogIncarnation: log.Incarnation().String()}
	if k.readLegacy(filepath.Join(data, LegacyKeyRulesFile), order) {
		return k, nil
	}
	text, err := os.ReadFile(k.path)
	if errors.Is(err, fs.ErrNotExist) && log.Boot() == 1 {
		k.rules = route.KeyRulesOf(hosts)
	}
	if err != nil || isDamaged(text) {
		return k, nil
	}
	k.fileContents = text
	var saved keyRulesOnDisk
	switch err := json.Unmarshal(k.fileContents, &saved); {
	case err == nil && saved.Version > keyRulesVersion:
		return nil, newerKeyRulesError(k.path)
	case err == nil && saved.Log != k.purgeLogIncarnation: // the store has been emptied
		k.rules = route.KeyRulesOf(hosts)
	case err == nil:
		if saved.Hosts.Check() == nil { // a file without a checksum may be damaged too
			k.rules = saved.Hosts
		}
	}
	for _, h := range saved.Hosts {
		k.PreviousHosts = append(k.PreviousHosts, h.Names)
	}
	return k, nil
}

func newerKeyRulesError(path string) error {
	return fmt.Errorf("%s is from a newer version of edge: run that version, or remove the file, which purges everything", path)
}

// PreflightKeyRules returns an error if the file has a version that OpenKeyRules would reject.
func PreflightKeyRules(data string) error {
	path := filepath.Join(data, KeyRulesFile)
	text, _ := os.ReadFile(path) // the running process has written it
	var saved keyRulesOnDisk
	if json.Unmarshal(text, &saved) == nil && saved.Version > keyRulesVersion {
		return newerKeyRulesError(path)
	}
	return nil
}

// readLegacy reads the first release's file and reports whether it exists. The file lists each set of
// rules under which objects may be stored, newest last.
func (k *KeyRules) readLegacy(path string, order uint64) (found bool) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	var saved struct {
		Log   string
		Rules []route.KeyRules
	}
	if err != nil || json.Unmarshal(text, &saved) != nil {
		return true
	}
	for i, rules := range saved.Rules {
		if rules == nil { // all hosts used the default rules
			rules = route.KeyRules{{Names: []string{"*"}}}
		}
		if i > 0 {
			if err := rules.UpdateSince(k.rules, order); err != nil {
				k.rules = nil // the previous rules are unknown
				return true
			}
		}
		k.rules = rules
	}
	return true
}

// Update durably records that the rules of hosts take effect at order, and passes the result to table.
// Call it before table is used.
func (k *KeyRules) Update(hosts []route.Host, table *route.Table, order uint64) error {
	return k.updateWith(hosts, table, order, k.save)
}

// UpdateAtStart is like update, but a full disk must not keep the node from starting. If the rules
// cannot be saved, it removes the outdated file, so the next start serves no stored object.
func (k *KeyRules) UpdateAtStart(hosts []route.Host, table *route.Table, order uint64, log *slog.Logger) error {
	return k.updateWith(hosts, table, order, func(text []byte) error {
		err := k.save(text)
		if err == nil {
			return nil
		}
		k.fileContents = nil
		if removeErr := errors.Join(k.remove(KeyRulesFile), k.remove(LegacyKeyRulesFile)); removeErr != nil {
			return errors.Join(err, removeErr)
		}
		if err := k.save(text); err != nil { // the removal may have freed enough space
			log.Warn("cannot save the cache key rules: the next start will not use the cache, and reloads fail until they are saved", "err", err)
		}
		return nil
	})
}

func (k *KeyRules) updateWith(hosts []route.Host, table *route.Table, order uint64, save func([]byte) error) error {
	rules := route.KeyRulesOf(hosts)
	rules.KeepForClosed(hosts, k.rules)
	err := rules.UpdateSince(k.rules, order)
	var text []byte
	if err == nil {
		text, err = json.Marshal(keyRulesOnDisk{keyRulesVersion, k.purgeLogIncarnation, rules})
	}
	if err == nil {
		err = save(withChecksum(text))
	}
	if err != nil {
		return fmt.Errorf("cannot save the cache key rules, which later purges depend on: %w", err)
	}
	k.rules = rules
	table.SetKeysSince(rules)
	return nil
}

func (k *KeyRules) save(text []byte) error {
	end := k.Writes.Begin(int64(len(text)))
	defer end()
	if !bytes.Equal(text, k.fileContents) {
		if err := durable.WriteFile(k.path, text, 0o600); err != nil {
			return err
		}
		k.fileContents = text
	}
	return k.remove(LegacyKeyRulesFile)
}

// remove durably removes a file of the data directory, if it exists.
func (k *KeyRules) remove(name string) error {
	dir := filepath.Dir(k.path)
	if err := os.Remove(filepath.Join(dir, name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durable.SyncDir(dir)
}
