package node

// Temporary TXT records: facts of the cluster, so that each of its responders
// answers them, or this node's own where there is no cluster.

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
	txtSyncTimeout    = 30 * time.Second // for all responders to have a record
	txtJoinWait       = 10 * time.Second // for who the others are, after a start
	txtPollInterval   = 100 * time.Millisecond
	challengeLifetime = 10 * time.Minute // its tombstone occupies one of cluster.FactsMax for as long
)

// txtRecords keeps them. A record is a fact of its own: nodes that prove the same name
// at the same time do not overwrite each other's.
type txtRecords struct {
	n        *node
	changeMu sync.Mutex // from looking for room to making records
	updateMu sync.Mutex // before mu

	mu    sync.Mutex
	local map[string]dnsgeo.TXTRecord // without a cluster, by key
}

// openTXTRecords makes them, and has the responder follow those of the cluster.
func (n *node) openTXTRecords() {
	n.txtRecords.n, n.txtRecords.local = n, map[string]dnsgeo.TXTRecord{}
	if n.cluster != nil {
		n.cluster.Facts().Watch(cluster.KindTXT, func([]cluster.Fact) { n.txtRecords.updateResponder() })
	}
}

// operatorTXTRecords is admin.Sources.Texts.
func (n *node) operatorTXTRecords() admin.TXTStore {
	if n.state.current() == starting || n.dns == nil && n.cluster == nil {
		return nil
	}
	return &n.txtRecords
}

// txtKey is the key of a record's fact.
func txtKey(t *dnsgeo.TXTRecord) string {
	sum := sha256.Sum256([]byte(t.Value))
	return t.Name + " " + hex.EncodeToString(sum[:8])
}

// list returns them by name and value.
func (t *txtRecords) list() []dnsgeo.TXTRecord {
	var all []dnsgeo.TXTRecord
	if t.n.cluster != nil {
		for _, f := range t.n.cluster.Facts().All(cluster.KindTXT) {
			if name, _, ok := strings.Cut(f.Key, " "); ok {
				all = append(all, dnsgeo.TXTRecord{Name: name, Value: string(f.Value), Expires: f.Expires})
			}
		}
		return all
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.local, func(_ string, record dnsgeo.TXTRecord) bool { return !time.Now().Before(record.Expires) })
	for _, key := range slices.Sorted(maps.Keys(t.local)) {
		all = append(all, t.local[key])
	}
	return all
}

// tell has the responder of this node answer what there is.
func (t *txtRecords) updateResponder() {
	t.updateMu.Lock() // so that the last word is the newest
	defer t.updateMu.Unlock()
	if t.n.dns != nil {
		t.n.dns.SetTXTRecords(t.list())
	}
}

// check says what is wrong with a record. Where another node answers for its zone,
// only that node knows the zone.
func (t *txtRecords) check(record *dnsgeo.TXTRecord) error {
	if t.n.dns != nil {
		return t.n.dns.CheckTXT(record, time.Now())
	}
	return dnsgeo.CheckTXT(record, time.Now())
}

// change makes records that have been checked, and then takes others away.
func (t *txtRecords) change(set, drop []dnsgeo.TXTRecord) error {
	defer t.updateResponder()
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range set {
		key := txtKey(&set[i])
		if t.n.cluster == nil {
			t.local[key] = set[i]
		} else if err := t.n.cluster.Facts().Set(cluster.KindTXT, key, []byte(set[i].Value), set[i].Expires); err != nil {
			return err
		}
	}
	for i := range drop {
		key := txtKey(&drop[i])
		if t.n.cluster == nil {
			delete(t.local, key)
		} else if err := t.n.cluster.Facts().Delete(cluster.KindTXT, key); err != nil {
			return err
		}
	}
	return nil
}

// room says whether there is some for records of a name, beside others of that
// name where they stay.
func (t *txtRecords) checkLimits(name string, records int, keepExisting bool) error {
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

// of returns the records of a name.
func (t *txtRecords) byName(name string) []dnsgeo.TXTRecord {
	name = strings.ToLower(strings.TrimSuffix(name, ".")) + "."
	return slices.DeleteFunc(t.list(), func(record dnsgeo.TXTRecord) bool { return record.Name != name })
}

// Put replaces the records of a name.
func (t *txtRecords) Put(r admin.TXTRecord) error { return t.put(r, false) }

// Add makes records beside those that the name has.
func (t *txtRecords) Add(r admin.TXTRecord) error { return t.put(r, true) }

func (t *txtRecords) put(r admin.TXTRecord, add bool) error {
	if len(r.Values) == 0 {
		return errors.New("no values: specify at least one")
	}
	var set []dnsgeo.TXTRecord
	for _, v := range r.Values {
		record := dnsgeo.TXTRecord{Name: r.Name, Value: v, Expires: r.Expires}
		if err := t.check(&record); err != nil {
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
		return t.change(set, nil)
	}
	drop := slices.DeleteFunc(t.byName(r.Name), func(old dnsgeo.TXTRecord) bool { return slices.Contains(r.Values, old.Value) })
	return t.change(set, drop)
}

// Delete takes the records of a name away.
func (t *txtRecords) Delete(name string) (bool, error) {
	drop := t.byName(name)
	return len(drop) > 0, t.change(nil, drop)
}

// All lists the records by name.
func (t *txtRecords) All() []admin.TXTRecord {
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

// Present makes a record for an authority that wants a proof, and returns when all
// responders that can be reached have it.
func (t *txtRecords) Present(ctx context.Context, name, value string) error {
	record := dnsgeo.TXTRecord{Name: name, Value: value, Expires: time.Now().Add(challengeLifetime)}
	if err := t.check(&record); err != nil {
		return err
	}
	created := time.Now()
	if err := t.add(record); err != nil {
		return err
	}
	return t.waitForNodes(ctx, created)
}

// add makes a record beside others of its name.
func (t *txtRecords) add(record dnsgeo.TXTRecord) error {
	t.changeMu.Lock()
	defer t.changeMu.Unlock()
	if err := t.checkLimits(record.Name, 1, true); err != nil {
		return err
	}
	return t.change([]dnsgeo.TXTRecord{record}, nil)
}

// waitForNodes waits until the others have what was said before an instant: a node
// that has just started knows only now who they are.
func (t *txtRecords) waitForNodes(ctx context.Context, created time.Time) error {
	if t.n.cluster == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, txtSyncTimeout)
	defer cancel()
	tick := time.NewTicker(txtPollInterval)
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

// without lists the nodes that live and may not know yet what was said before an
// instant.
func (t *txtRecords) pendingNodes(created time.Time) []string {
	if phase := t.n.cluster.Self().Phase; (phase == cluster.Joining || phase == cluster.Fenced) && time.Since(created) < txtJoinWait {
		return []string{"all other nodes (this node has not synced with the cluster yet)"}
	}
	return unsyncedMembers(t.n.cluster.Members(), created)
}

// behind lists those that live and have not agreed with us on facts since an instant.
func unsyncedMembers(members []cluster.Member, created time.Time) (names []string) {
	for _, m := range members {
		if !m.Self && m.Status == cluster.Alive && !m.Gone && !m.Agreed.After(created) {
			names = append(names, m.Name)
		}
	}
	return names
}

// CleanUp takes a record away again.
func (t *txtRecords) CleanUp(name, value string) error {
	drop := slices.DeleteFunc(t.byName(name), func(record dnsgeo.TXTRecord) bool { return record.Value != value })
	return t.change(nil, drop)
}

// CanPresent returns an error if a TXT record with this name would not be served.
func (t *txtRecords) CanPresent(name string) error {
	if t.n.dns == nil && t.n.cluster == nil {
		return errors.New("the name needs DNS-01, but this node has neither a DNS server nor a cluster")
	}
	return t.check(&dnsgeo.TXTRecord{Name: name, Value: "check", Expires: time.Now().Add(challengeLifetime)})
}
