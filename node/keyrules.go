package node

// keyrules.go notices that the rules for cache keys have changed, at a reload or over a
// restart. A purge names a URL, and finds what is stored for it by the rules in force.
// So what may have been stored under other ones is not used any more: of a host whose
// cache.key.query has changed all that has a query in its key, and all that it has where
// cache.key.host has changed.

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"edgecdn/internal/durable"
	"edgecdn/purge"
	"edgecdn/route"
)

const (
	// keyRulesFile is below the data directory.
	keyRulesFile    = "hostkeys.json"
	keyRulesVersion = 1
	// formerKeyRulesFile is that of the first release, which remembered up to 64 sets of
	// rules. It is read once.
	legacyKeyRulesFile = "keyrules.json"
)

// keyRules are those in force, as the file has them.
type keyRules struct {
	path        string
	incarnation string // incarnation of the log of purges: with another one the store is empty
	text        []byte // of the file
	rules       route.KeyRules
	// previousHosts has the names of each host when the node last ran.
	previousHosts [][]string
}

// keyRulesOnDisk is the file.
type keyRulesOnDisk struct {
	Version int            `json:"version"`
	Log     string         `json:"log"`
	Hosts   route.KeyRules `json:"hosts"`
}

// openKeyRules reads the rules that were in force; order is above all that is stored.
// Where they are not known nothing that is stored is used.
func openKeyRules(data string, log *purge.Log, hosts []route.Host, order uint64) (*keyRules, error) {
	k := &keyRules{path: filepath.Join(data, keyRulesFile), incarnation: log.Incarnation().String()}
	if k.readLegacy(filepath.Join(data, legacyKeyRulesFile), order) {
		return k, nil
	}
	text, err := os.ReadFile(k.path)
	if errors.Is(err, fs.ErrNotExist) && log.Boot() == 1 {
		k.rules = route.KeyRulesOf(hosts)
	}
	if err != nil {
		return k, nil
	}
	k.text = text
	var saved keyRulesOnDisk
	switch err := json.Unmarshal(k.text, &saved); {
	case err == nil && saved.Version > keyRulesVersion:
		return nil, newerKeyRulesError(k.path)
	case err == nil && saved.Log != k.incarnation: // the store has been emptied
		k.rules = route.KeyRulesOf(hosts)
	case err == nil:
		k.rules = saved.Hosts
	}
	for _, h := range saved.Hosts {
		k.previousHosts = append(k.previousHosts, h.Names)
	}
	return k, nil
}

func newerKeyRulesError(path string) error {
	return fmt.Errorf("%s is from a newer version of edge: run that version, or remove the file, which purges everything", path)
}

// preflightKeyRules reports a format that openKeyRules would refuse.
func preflightKeyRules(data string) error {
	path := filepath.Join(data, keyRulesFile)
	text, _ := os.ReadFile(path) // the running process has written it
	var saved keyRulesOnDisk
	if json.Unmarshal(text, &saved) == nil && saved.Version > keyRulesVersion {
		return newerKeyRulesError(path)
	}
	return nil
}

// readFormer reads the file of the first release, where there is one: what may be stored
// under each of its sets of rules, the newest last.
func (k *keyRules) readLegacy(path string, order uint64) (found bool) {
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
		if rules == nil { // all hosts had the default
			rules = route.KeyRules{{Names: []string{"*"}}}
		}
		if i > 0 {
			if err := rules.UpdateSince(k.rules, order); err != nil {
				k.rules = nil // nothing is known
				return true
			}
		}
		k.rules = rules
	}
	return true
}

// follow notes durably that the rules of hosts come into force at an order, before they
// do, and has their table know.
func (k *keyRules) update(hosts []route.Host, table *route.Table, order uint64) error {
	return k.change(hosts, table, order, k.save)
}

// start is follow for a node that is starting, which a full disk must not stop. If the rules cannot
// be saved it removes the outdated file, so the next start uses nothing that is stored.
func (k *keyRules) updateAtStart(hosts []route.Host, table *route.Table, order uint64, log *slog.Logger) error {
	return k.change(hosts, table, order, func(text []byte) error {
		err := k.save(text)
		if err == nil {
			return nil
		}
		k.text = nil
		if removeErr := errors.Join(k.remove(keyRulesFile), k.remove(legacyKeyRulesFile)); removeErr != nil {
			return errors.Join(err, removeErr)
		}
		if err := k.save(text); err != nil { // the removal may have freed enough
			log.Warn("cannot save the cache key rules: the next start will not use the cache, and reloads fail until they are saved", "err", err)
		}
		return nil
	})
}

func (k *keyRules) change(hosts []route.Host, table *route.Table, order uint64, save func([]byte) error) error {
	rules := route.KeyRulesOf(hosts)
	err := rules.UpdateSince(k.rules, order)
	var text []byte
	if err == nil {
		text, err = json.Marshal(keyRulesOnDisk{keyRulesVersion, k.incarnation, rules})
	}
	if err == nil {
		err = save(text)
	}
	if err != nil {
		return fmt.Errorf("cannot save the cache key rules, which later purges depend on: %w", err)
	}
	k.rules = rules
	table.SetKeysSince(rules)
	return nil
}

func (k *keyRules) save(text []byte) error {
	if !bytes.Equal(text, k.text) {
		if err := durable.WriteFile(k.path, text, 0o600); err != nil {
			return err
		}
		k.text = text
	}
	return k.remove(legacyKeyRulesFile)
}

// remove durably removes a file of the data directory, if it exists.
func (k *keyRules) remove(name string) error {
	dir := filepath.Dir(k.path)
	if err := os.Remove(filepath.Join(dir, name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durable.SyncDir(dir)
}
