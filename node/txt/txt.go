// Package txt manages temporary TXT records. In a cluster they are facts, so that every responder serves
// them. Otherwise they are kept in this node's memory.
package txt

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"edgecdn/admin"
	"edgecdn/cluster"
	"edgecdn/dnsgeo"
)

const (
	syncTimeout       = 30 * time.Second // limits the wait for a record to reach all nodes
	joinWait          = 10 * time.Second // limits the wait for this node to join the cluster
	pollInterval      = 100 * time.Millisecond
	challengeLifetime = 10 * time.Minute // a deleted record counts against cluster.FactsMax for this long
)

// Records stores the temporary TXT records. Each record is a separate fact, so nodes that run ACME
// challenges for the same name concurrently do not overwrite each other's records.
type Records struct {
	cluster *cluster.Cluster  // nil without a cluster
	dns     *dnsgeo.Responder // nil if this node has none

	changeMu sync.Mutex // held from checkLimits until the records are added
	updateMu sync.Mutex // acquired before mu

	mu                sync.Mutex
	standaloneRecords map[string]dnsgeo.TXTRecord // by factKey; used only without a cluster
}

// Open connects t to the cluster and the responder, either of which may be nil. It updates the responder
// whenever the cluster's records change.
func (t *Records) Open(c *cluster.Cluster, dns *dnsgeo.Responder) {
	t.cluster = c
	t.dns = dns
	t.standaloneRecords = map[string]dnsgeo.TXTRecord{}
	if c != nil {
		c.Facts().Watch(cluster.KindTXT, func([]cluster.Fact) { t.updateResponder() })
	}
}

// factKey returns the key of a record's fact.
func factKey(t *dnsgeo.TXTRecord) string {
	sum := sha256.Sum256([]byte(t.Value))
	return t.Name + " " + hex.EncodeToString(sum[:8])
}

// list returns all records, sorted by key.
func (t *Records) list() []dnsgeo.TXTRecord {
	var all []dnsgeo.TXTRecord
	if t.cluster != nil {
		for _, f := range t.cluster.Facts().All(cluster.KindTXT) {
			if name, _, ok := strings.Cut(f.Key, " "); ok {
				all = append(all, dnsgeo.TXTRecord{Name: name, Value: string(f.Value), Expires: f.Expires})
			}
		}
		return all
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.standaloneRecords, func(_ string, record dnsgeo.TXTRecord) bool { return !time.Now().Before(record.Expires) })
	for _, key := range slices.Sorted(maps.Keys(t.standaloneRecords)) {
		all = append(all, t.standaloneRecords[key])
	}
	return all
}

// updateResponder passes the current records to this node's responder, if it has one.
func (t *Records) updateResponder() {
	t.updateMu.Lock() // so that an older list never replaces a newer one
	defer t.updateMu.Unlock()
	if t.dns != nil {
		t.dns.SetTXTRecords(t.list())
	}
}

// validateRecord validates a record. Its zone is checked only if this node has a responder, because
// other nodes do not know the zones.
func (t *Records) validateRecord(record *dnsgeo.TXTRecord) error {
	if t.dns != nil {
		return t.dns.CheckTXT(record, time.Now())
	}
	return dnsgeo.CheckTXT(record, time.Now())
}

// setAndDelete stores the records in set, which must have been validated, and then deletes those in
// drop. It does not wait for the disk to store a record: a full disk must not prevent a renewal.
func (t *Records) setAndDelete(set, drop []dnsgeo.TXTRecord) error {
	defer t.updateResponder()
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range set {
		key := factKey(&set[i])
		if t.cluster == nil {
			t.standaloneRecords[key] = set[i]
		} else if err := t.cluster.Facts().Put(cluster.KindTXT, key, []byte(set[i].Value), set[i].Expires); err != nil {
			return err
		}
	}
	for i := range drop {
		key := factKey(&drop[i])
		if t.cluster == nil {
			delete(t.standaloneRecords, key)
		} else if err := t.cluster.Facts().Delete(cluster.KindTXT, key); err != nil {
			return err
		}
	}
	return nil
}

// checkLimits returns an error if adding the given number of records to a name would exceed a limit.
// With keepExisting, the name's current records count too.
func (t *Records) checkLimits(name string, records int, keepExisting bool) error {
	otherNames, sameName := 0, 0
	for _, record := range t.list() {
		if record.Name == name {
			sameName++
		} else {
			otherNames++
		}
	}
	if keepExisting {
		records += sameName
	}
	if records > dnsgeo.TXTValuesMax {
		return fmt.Errorf("too many TXT records for one name (%d): the limit is %d", records, dnsgeo.TXTValuesMax)
	}
	if otherNames+records > dnsgeo.TXTRecordsMax {
		return fmt.Errorf("the limit of %d temporary TXT records is reached: delete some", dnsgeo.TXTRecordsMax)
	}
	return nil
}

// byName returns the records with the given name.
func (t *Records) byName(name string) []dnsgeo.TXTRecord {
	name = strings.ToLower(strings.TrimSuffix(name, ".")) + "."
	return slices.DeleteFunc(t.list(), func(record dnsgeo.TXTRecord) bool { return record.Name != name })
}

// Put replaces the records of a name.
func (t *Records) Put(r admin.TXTRecord) error { return t.put(r, false) }

// Add adds records to a name and keeps its existing ones.
func (t *Records) Add(r admin.TXTRecord) error { return t.put(r, true) }

func (t *Records) put(r admin.TXTRecord, add bool) error {
	if len(r.Values) == 0 {
		return errors.New("no values: specify at least one")
	}
	var set []dnsgeo.TXTRecord
	for _, v := range r.Values {
		record := dnsgeo.TXTRecord{Name: r.Name, Value: v, Expires: r.Expires}
		if err := t.validateRecord(&record); err != nil {
			return err
		}
		set = append(set, record)
	}
	t.changeMu.Lock()
	defer t.changeMu.Unlock()
	if err := t.checkLimits(set[0].Name, len(set), add); err != nil {
		return err
	}
	if add {
		return t.setAndDelete(set, nil)
	}
	drop := slices.DeleteFunc(t.byName(r.Name), func(old dnsgeo.TXTRecord) bool { return slices.Contains(r.Values, old.Value) })
	return t.setAndDelete(set, drop)
}

// Delete removes all records of a name, and reports whether there were any.
func (t *Records) Delete(name string) (bool, error) {
	drop := t.byName(name)
	return len(drop) > 0, t.setAndDelete(nil, drop)
}

// All returns the records, grouped by name.
func (t *Records) All() []admin.TXTRecord {
	var all []admin.TXTRecord
	for _, record := range t.list() {
		if n := len(all); n > 0 && all[n-1].Name == record.Name {
			all[n-1].Values = append(all[n-1].Values, record.Value)
			if record.Expires.After(all[n-1].Expires) {
				all[n-1].Expires = record.Expires
			}
			continue
		}
		all = append(all, admin.TXTRecord{Name: record.Name, Values: []string{record.Value}, Expires: record.Expires.UTC()})
	}
	return all
}

// Present adds the record for an ACME DNS-01 challenge, and waits until all live nodes have it.
func (t *Records) Present(ctx context.Context, name, value string) error {
	record := dnsgeo.TXTRecord{Name: name, Value: value, Expires: time.Now().Add(challengeLifetime)}
	if err := t.validateRecord(&record); err != nil {
		return err
	}
	created := time.Now()
	if err := t.add(record); err != nil {
		return err
	}
	return t.waitForNodes(ctx, created)
}

// add adds a record and keeps the other records of its name.
func (t *Records) add(record dnsgeo.TXTRecord) error {
	t.changeMu.Lock()
	defer t.changeMu.Unlock()
	if err := t.checkLimits(record.Name, 1, true); err != nil {
		return err
	}
	return t.setAndDelete([]dnsgeo.TXTRecord{record}, nil)
}

// waitForNodes waits until the other live nodes have all facts set before the time created. A node that
// has just started must first discover those nodes.
func (t *Records) waitForNodes(ctx context.Context, created time.Time) error {
	if t.cluster == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		pending := t.pendingNodes(created)
		if len(pending) == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("after %v, these nodes still lack the TXT record: %s", time.Since(created).Round(time.Second), strings.Join(pending, ", "))
		case <-tick.C:
		}
	}
}

// pendingNodes returns the live nodes that may still lack facts set before the time created.
func (t *Records) pendingNodes(created time.Time) []string {
	if phase := t.cluster.Self().Phase; (phase == cluster.Joining || phase == cluster.Fenced) && time.Since(created) < joinWait {
		return []string{"all other nodes (this node has not synced with the cluster yet)"}
	}
	return unsyncedMembers(t.cluster.Members(), created)
}

// unsyncedMembers returns the live peers whose facts have not matched this node's since the time
// created.
func unsyncedMembers(members []cluster.Member, created time.Time) (names []string) {
	for _, m := range members {
		if !m.Self && m.Status == cluster.Alive && !m.DeclaredGone && !m.FactsSyncedAt.After(created) {
			names = append(names, m.Name)
		}
	}
	return names
}

// CleanUp removes a record that Present added.
func (t *Records) CleanUp(name, value string) error {
	drop := slices.DeleteFunc(t.byName(name), func(record dnsgeo.TXTRecord) bool { return record.Value != value })
	return t.setAndDelete(nil, drop)
}

// CanPresent returns an error if a TXT record with this name would not be served.
func (t *Records) CanPresent(name string) error {
	if t.dns == nil && t.cluster == nil {
		return errors.New("the name needs DNS-01, but this node has neither a DNS server nor a cluster")
	}
	return t.validateRecord(&dnsgeo.TXTRecord{Name: name, Value: "check", Expires: time.Now().Add(challengeLifetime)})
}
