package server

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/textfiletest"
	"edgecdn/server/wiretest"
)

// waitFor polls until a condition holds.
func waitFor(t *testing.T, what string, holds func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for late := time.After(testTimeout); !holds(); {
		select {
		case <-tick.C:
		case <-late:
			t.Fatalf("in vain: %s", what)
		}
	}
}

// replaceFiles moves the certificate and key files of src over those of dst.
func replaceFiles(t *testing.T, dst, src Certificate) {
	t.Helper()
	for from, to := range map[string]string{src.Cert: dst.Cert, src.Key: dst.Key} {
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
	}
}

func TestChangedCertificateIsReloaded(t *testing.T) {
	if testing.Short() {
		t.Skip("waits in real time")
	}
	config := Config{HTTPS: []string{"127.0.0.1:0"}}
	old, other := writeCertificate(t, "old", false, "a.test"), writeCertificate(t, "other", false, "b.test")
	config.TLS.Certificates = []Certificate{old, other}
	e := start(t, setup{config: config})
	servedFor := func(name string) string { return servedCommonName(t, e.httpsAddr, &tls.Config{ServerName: name}) }
	if got := servedFor("a.test"); got != "old" {
		t.Fatalf("shown %q", got)
	}

	// Replace only the chain. It does not match the key, so it is not loaded.
	renewed := writeCertificate(t, "new", false, "a.test", "c.test")
	key, err := os.ReadFile(renewed.Key)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(renewed.Cert, old.Cert); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "the failure is counted", func() bool { return e.Stats().TLS.ReloadsFailed.Load() == 1 })
	if got := servedFor("a.test"); got != "old" {
		t.Errorf("with half a pair in its place the client was shown %q", got)
	}
	if err := os.WriteFile(old.Key, key, 0o600); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "the new one is shown", func() bool { return servedFor("a.test") == "new" })
	if got := servedFor("c.test"); got != "new" {
		t.Errorf("a name that came with the new one: shown %q", got)
	}
	if got := servedFor("b.test"); got != "other" {
		t.Errorf("the other: shown %q", got)
	}
	if n := e.Stats().TLS.Reloaded.Load(); n != 1 {
		t.Errorf("%d reloads counted", n)
	}
}

// A changed file is loaded only after two consecutive polls find it the same.
func TestCertificateReloadWaitsForStableFiles(t *testing.T) {
	files := writeCertificate(t, "old", false, "a.test")
	config := Config{HTTPS: []string{"127.0.0.1:0"}, TLS: TLS{Certificates: []Certificate{files}}}
	o := setup{config: config}
	s, err := New(config, o.fillDefaults(t), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	name := func() string { return s.liveConfig.Load().certificates.pairs[0].certificate.Leaf.Subject.CommonName }
	s.reloadChangedCertificates()
	replaceFiles(t, files, writeCertificate(t, "second", false, "a.test"))
	s.reloadChangedCertificates()
	replaceFiles(t, files, writeCertificate(t, "third", false, "a.test"))
	s.reloadChangedCertificates()
	if got := name(); got != "old" {
		t.Errorf("%q was read while files changed", got)
	}
	s.reloadChangedCertificates()
	if got := name(); got != "third" {
		t.Errorf("%q is in force", got)
	}
}

func TestCertificateReloadWithEqualSizeAndModTime(t *testing.T) {
	files := writeCertificate(t, strings.Repeat("long", 15), false, "a.test") // longer than its replacements
	config := Config{HTTPS: []string{"127.0.0.1:0"}, TLS: TLS{Certificates: []Certificate{files}}}
	o := setup{config: config}
	s, err := New(config, o.fillDefaults(t), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for name, inPlace := range map[string]bool{"renamed": false, "overwritten": true} {
		next := writeCertificate(t, name, false, "a.test")
		for from, to := range map[string]string{next.Cert: files.Cert, next.Key: files.Key} {
			text, err := os.ReadFile(from)
			if err != nil {
				t.Fatal(err)
			}
			textfiletest.Replace(t, to, string(text), inPlace)
		}
		for range 3 {
			s.reloadChangedCertificates()
		}
		if got := s.liveConfig.Load().certificates.pairs[0].certificate.Leaf.Subject.CommonName; got != name {
			t.Errorf("the active certificate is %q, want %q", got, name)
		}
	}
	if n := s.Stats().TLS.Reloaded.Load(); n != 2 {
		t.Errorf("%d reloads, want 2", n)
	}
}

func TestApplyParsesOnlyChangedCertificates(t *testing.T) {
	same, renewed := writeCertificate(t, "same", false, "a.test"), writeCertificate(t, "old", false, "b.test")
	config := Config{HTTPS: []string{"127.0.0.1:0"}, TLS: TLS{Certificates: []Certificate{same, renewed}}}
	o := setup{config: config}
	s, err := New(config, o.fillDefaults(t), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	before := s.liveConfig.Load().certificates.pairs
	replaceFiles(t, renewed, writeCertificate(t, "new", false, "b.test"))
	config.TLS.Certificates = []Certificate{renewed, same}
	if err := s.Apply(config); err != nil {
		t.Fatal(err)
	}
	after := s.liveConfig.Load().certificates.pairs
	if name := after[0].certificate.Leaf.Subject.CommonName; name != "new" || after[1].certificate != before[0].certificate {
		t.Errorf("the renewed certificate is %q; the other was kept: %v", name, after[1].certificate == before[0].certificate)
	}
	if err := os.Rename(writeCertificate(t, "other", false, "a.test").Key, same.Key); err != nil {
		t.Fatal(err)
	}
	if err := s.Check(config); err == nil || !strings.Contains(err.Error(), "does not match") {
		t.Errorf("with another key beside the same certificate: %v", err)
	}
}

func TestUnknownServerNames(t *testing.T) {
	first, second := writeCertificate(t, "first", false, "a.test"), writeCertificate(t, "second", false, "*.b.test")
	local := writeCertificate(t, "local", false, "127.0.0.1")
	for _, test := range []struct {
		unknown, name, want string // want is "" if the handshake must fail
	}{
		{"", "x.test", "first"},
		{"first", "x.test", "first"},
		{"x.b.test", "x.test", "second"},
		{"x.b.test", "a.test", "first"},
		{"refuse", "a.test", "first"},
		{"refuse", "x.test", ""},
		{"refuse", "b.test", ""},
		{"refuse", "x.y.b.test", ""},
		{"refuse", "", "local"}, // selected by the local address
	} {
		config := Config{HTTPS: []string{"127.0.0.1:0"}, TLS: TLS{Unknown: test.unknown, Certificates: []Certificate{first, second, local}}}
		e := start(t, setup{config: config})
		c, err := tls.Dial("tcp", e.httpsAddr, &tls.Config{ServerName: test.name, InsecureSkipVerify: true})
		switch {
		case err != nil && (test.want != "" || !strings.HasSuffix(err.Error(), "tls: unrecognized name")):
			t.Errorf("%+v: %v", test, err)
		case err == nil && c.ConnectionState().PeerCertificates[0].Subject.CommonName != test.want:
			t.Errorf("%+v: shown %s", test, c.ConnectionState().PeerCertificates[0].Subject)
		}
		if err == nil {
			_ = c.Close()
		}
		unknown := uint64(1)
		if test.name == "a.test" || test.name == "" {
			unknown = 0
		}
		if n := e.Stats().TLS.UnknownNames.Load(); n != unknown {
			t.Errorf("%+v: %d unknown names counted", test, n)
		}
		e.shutdown()
	}

	config := Config{HTTPS: []string{"127.0.0.1:0"}, TLS: TLS{Unknown: "c.test", Certificates: []Certificate{first}}}
	o := setup{config: config}
	if _, err := New(config, o.fillDefaults(t), slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), `"c.test"`) {
		t.Errorf("an unknown name for the unknown: %v", err)
	}
}

// If two certificates match a name, the unexpired one is served.
func TestUnexpiredCertificateIsPreferred(t *testing.T) {
	files := []Certificate{writeCertificateUntil(t, "expired", time.Now().Add(-time.Minute), "a.test"), writeCertificate(t, "good", false, "a.test")}
	e := start(t, setup{config: Config{HTTPS: []string{"127.0.0.1:0"}, TLS: TLS{Certificates: files}}})
	if got := servedCommonName(t, e.httpsAddr, &tls.Config{ServerName: "a.test"}); got != "good" {
		t.Errorf("shown %q", got)
	}
	waitFor(t, "the log tells of it", func() bool { return strings.Contains(e.log.String(), "certificate has expired") })
}

// The expiry warning starts at a fraction of the certificate's lifetime.
func TestExpiryWarnings(t *testing.T) {
	const day = 24 * time.Hour
	for _, test := range []struct {
		life, left time.Duration
		want       string
	}{
		{6 * day, 6 * day, ""}, {6 * day, 3 * day, ""}, {6 * day, day, "expires soon"}, {90 * day, 20 * day, ""}, {90 * day, 13 * day, "expires soon"},
		{365 * day, 15 * day, ""}, {365 * day, 13 * day, "expires soon"}, {6 * day, -time.Second, "has expired"},
	} {
		var log wiretest.LogBuffer
		now := time.Now()
		set := certificateSet{pairs: []keyPair{{certificate: &tls.Certificate{Leaf: &x509.Certificate{NotBefore: now.Add(test.left - test.life), NotAfter: now.Add(test.left)}}}}}
		set.warnExpiring(now, slog.New(slog.NewTextHandler(&log, nil)))
		if got := log.String(); (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%v of %v are left: %q, want %q", test.left, test.life, got, test.want)
		}
	}
}

func TestCertificateStatus(t *testing.T) {
	soon, late := time.Now().Add(time.Hour).Truncate(time.Second), time.Now().Add(48*time.Hour).Truncate(time.Second)
	files := []Certificate{
		writeCertificateUntil(t, "x", late, "a.test"), writeCertificateUntil(t, "y", soon, "A.test", "b.test"),
		writeCertificate(t, "z", true, "a.test"),
	}
	e := start(t, setup{config: Config{HTTPS: []string{"127.0.0.1:0"}, TLS: TLS{Certificates: files}}})
	got := e.Certificates()
	if len(got) != 2 || got[0].Name != "a.test" || got[0].Key != "ecdsa" || !got[0].NotAfter.Equal(soon) || got[1].Key != "rsa" {
		t.Errorf("told of %+v", got)
	}
}

func TestManyCertificatesArePolledInTurns(t *testing.T) {
	files := writeCertificate(t, "old", false, "a.test")
	config := Config{HTTPS: []string{"127.0.0.1:0"}, TLS: TLS{Certificates: slices.Repeat([]Certificate{files}, 2*pairsPerPoll)}}
	o := setup{config: config}
	s, err := New(config, o.fillDefaults(t), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	replaceFiles(t, files, writeCertificate(t, "new", false, "a.test"))
	for poll, want := range []uint64{0, 0, pairsPerPoll, 2 * pairsPerPoll} {
		s.reloadChangedCertificates()
		if got := s.Stats().TLS.Reloaded.Load(); got != want {
			t.Errorf("%d pairs are reloaded after poll %d, want %d", got, poll, want)
		}
	}
}

func TestUntouchedCertificateIsNotReadAgain(t *testing.T) {
	files := writeCertificate(t, "old", false, "a.test")
	load := func(previous keyPair) keyPair {
		p, err := loadKeyPairFiles(files, previous)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	var first keyPair
	synctest.Test(t, func(t *testing.T) { // its clock is far from the files' times, so they are not recent
		if first = load(keyPair{}); load(first).changeDetector != first.changeDetector {
			t.Error("untouched files were read again, want the previous pair")
		}
	})
	replaceFiles(t, files, writeCertificate(t, "new", false, "a.test"))
	if got := load(first).certificate.Leaf.Subject.CommonName; got != "new" {
		t.Errorf("loaded %q after a replacement, want new", got)
	}
}

func TestDevelopmentCertificateNeedsNoReplacing(t *testing.T) {
	s := &Server{config: Config{Data: t.TempDir()}, log: slog.New(slog.DiscardHandler)}
	live, err := s.loadLiveConfig(Config{HTTPS: []string{"127.0.0.1:0"}})
	if err != nil {
		t.Fatal(err)
	}
	s.liveConfig.Store(live)
	if all := s.Certificates(); len(all) != 1 || all[0].ExpiresSoon(all[0].NotAfter.Add(-8*24*time.Hour)) {
		t.Errorf("%+v, want one certificate that raises no warning before its renewal", all)
	}
}
