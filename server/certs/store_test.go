package certs

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func receiveRecord(m *Manager, r *record) string {
	m.merge("peer", update{Records: [][]byte{r.encode()}})
	return serial(r.certificate.Leaf)
}

func writeFile(t *testing.T, path string, data []byte) {
	t.Helper()
	os.MkdirAll(filepath.Dir(path), 0o700)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestNamesFromHosts(t *testing.T) {
	cfg := configFor("listed.wild.test")
	cfg.ACME.Hosts = true
	cfg.HostNames = strings.Fields("* 192.0.2.1 [::1] localhost WWW.Example.test. file.example.test a.wild.test *.wild.test a.b.wild.test wild.test listed.wild.test")
	m := open(testNode("a", t.TempDir()), cfg)
	equal(t, "names", strings.Join(slices.Sorted(maps.Keys(m.settings.Load().names)), " "), "*.wild.test a.b.wild.test listed.wild.test wild.test "+testHost)
	cfg.HostNames = numberedNames(namesMax)
	equal(t, "too many names are refused", m.Check(cfg) != nil, true)
}

func TestRecordsSurviveARestart(t *testing.T) {
	names := []string{testHost, "*.example.test", strings.Repeat("abcdefghi.", 25) + "xyz"}
	node := testNode("a", filepath.Join(t.TempDir(), "data[1]"))
	for _, name := range names {
		want := receiveRecord(open(node, configFor(names...)), testRecord(testCAID, name, 0))
		m := open(node, configFor(names...))
		equal(t, name, servedSerial(m, name), want)
		equal(t, "mode", must(os.Stat(m.store.path(key{testCAID, name}))).Mode(), 0o600)
	}
}

func TestDamagedRecordsCountAsMissing(t *testing.T) {
	good := testRecord(testCAID, testHost, 0)
	otherKey, otherChain := selfSigned(testHost, time.Now(), time.Hour)
	with := func(k key, blocks []byte) []byte {
		return (&record{Format: recordFormat, summary: summary{k, revision{Sum: checksum(blocks)}}, pem: blocks}).encode()
	}
	for label, data := range map[string][]byte{
		"empty":               {},
		"truncated chain":     bytes.TrimSuffix(with(good.key, joinLines(good.pem, otherChain)), otherChain),
		"another key":         with(good.key, joinLines(otherKey, good.pem)),
		"another name":        with(good.key, testRecord(testCAID, "other.test", 0).pem),
		"path in the CA":      with(key{"..", testHost}, good.pem),
		"path in the name":    with(key{testCAID, "../a.test"}, joinLines(selfSigned("../a.test", time.Now(), time.Hour))),
		"account without key": with(key{testCAID, accountName("")}, nil),
		"too large":           with(good.key, joinLines(good.pem, make([]byte, recordBytesMax))),
		"later format":        bytes.Replace(good.encode(), []byte(`"format":1`), []byte(`"format":2`), 1),
	} {
		node := testNode("a", t.TempDir())
		writeFile(t, filepath.Join(node.Data, "certs", testCAID, testHost+".pem"), data)
		m := open(node, configFor(testHost))
		m.receiveRecords("peer", [][]byte{data})
		equal(t, label+": damaged, rejected, stored", [3]uint64{m.stats.Damaged.Load(), m.stats.Rejected.Load(), uint64(m.store.count)}, [3]uint64{1, 1, 0})
		want := receiveRecord(m, good)
		equal(t, label+": replaced", servedSerial(open(node, configFor(testHost)), testHost), want)
	}
}

func TestServedRecordPreference(t *testing.T) {
	m := open(testNode("a", t.TempDir()), configFor(testHost))
	served := func(ca string, begin time.Duration, trusted bool) bool {
		r := testRecord(ca, testHost, begin*time.Minute)
		if trusted {
			m.store.roots.AddCert(r.certificate.Leaf)
		}
		return receiveRecord(m, r) == servedSerial(m, testHost)
	}
	equal(t, "expired", served(testCAID, -61, false), false)
	equal(t, "not valid yet", served(testCAID, 10, false), false)
	equal(t, "another CA's, for lack of better", served("other", -30, false), true)
	equal(t, "the configured CA's, although older", served(testCAID, -40, false), true)
	equal(t, "older", served(testCAID, -41, false), false)
	equal(t, "trusted, although another CA's", served("public", -50, true), true)
	equal(t, "from a staging CA", served(testCAID, -20, false), false)
	m.store.remove(m.store.get(key{"public", testHost}))
	equal(t, "trusted and configured", served(testCAID, -10, true), true)
	equal(t, "untrusted, from the same CA", served(testCAID, -5, false), false)
	equal(t, "trusted again", served(testCAID, 0, true), true)
}

func TestFailedWriteIsRetried(t *testing.T) {
	node := testNode("a", t.TempDir())
	m := open(node, configFor(testHost))
	writeFile(t, m.store.dir, nil) // a file blocks the directory
	want := receiveRecord(m, testRecord(testCAID, testHost, 0))
	equal(t, "served from memory", servedSerial(m, testHost), want)
	equal(t, "reported", m.WriteError() != nil, true)
	os.Remove(m.store.dir)
	m.deleteExpired(t.Context())
	equal(t, "error", m.WriteError(), nil)
	equal(t, "after a restart", servedSerial(open(node, configFor(testHost)), testHost), want)
}

func TestImport(t *testing.T) {
	node, cfg := testNode("a", t.TempDir()), configFor(testHost, "*.wild.test", "torn.test")
	legacy := func(dir string, keyPEM, chain []byte) {
		stem := filepath.Join(node.Data, "acme/certificates", testCAID, dir, dir)
		writeFile(t, stem+".key", keyPEM)
		writeFile(t, stem+".crt", chain)
	}
	keyPEM, chain := selfSigned("*.wild.test", time.Now(), time.Hour)
	legacy("wildcard_.wild.test", keyPEM, chain)
	_, chain = selfSigned("torn.test", time.Now(), time.Hour)
	legacy("torn.test", keyPEM, chain)
	writeFile(t, filepath.Join(node.Data, "acme/acme", testCAID, "users/default/default.key"), keyPEM)
	m := open(node, cfg)
	equal(t, "wildcard", len(m.Certificates("a.wild.test")), 1)
	equal(t, "damaged", m.stats.Damaged.Load(), 1)
	equal(t, "account", must(m.getOrCreateAccount(m.settings.Load())).Sum, checksum(keyPEM))

	os.Remove(m.store.path(key{testCAID, "*.wild.test"}))
	keyPEM, chain = selfSigned(testHost, time.Now(), time.Hour)
	legacy(testHost, keyPEM, chain)
	m = open(node, cfg)
	equal(t, "imported twice", len(m.Certificates("a.wild.test")), 0)
	equal(t, "obtained during a downgrade", len(m.Certificates(testHost)), 1)
}

func TestAddingANameReadsNoRecord(t *testing.T) {
	node, names := testNode("a", t.TempDir()), numberedNames(20)
	for _, name := range names {
		writeFile(t, filepath.Join(node.Data, "certs", testCAID, name+".pem"), testRecord(testCAID, name, 0).encode())
	}
	m := open(node, configFor(names...))
	os.RemoveAll(m.store.dir) // adding a name must not need any file
	m.Apply(configFor(append(names, testHost)...))
	due, _ := m.scanDueNames()
	equal(t, "served", len(m.All()), len(names))
	equal(t, "due", len(due), 1)
}
