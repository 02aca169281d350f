package server

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"edgecdn/internal/sitefile"
)

func tolerateAll(sitefile.Fault) bool { return true }

func TestMissingCertificateFailsOnlyItsNames(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	present, absent := writeTestPair(t, "a.test"), writeTestPair(t, "b.test")
	config := Config{TLS: TLS{Certificates: []Certificate{absent, present}, Unknown: "b.test"}}
	before, err := loadCertificates(config, nil, nil, log)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(absent.Key, absent.Key+".away"); err != nil {
		t.Fatal(err)
	}
	if _, err := loadCertificates(config, nil, nil, log); err == nil {
		t.Error("a fault that is not tolerated was accepted")
	}
	if set, err := loadCertificates(config, before, tolerateAll, log); err != nil || len(set.forName("b.test")) != 1 {
		t.Errorf("a reload has lost the previous certificate: %v", err)
	}
	only := Config{TLS: TLS{Certificates: []Certificate{absent}}}
	if _, err := loadCertificates(only, nil, tolerateAll, log); err == nil {
		t.Error("a server without any certificate was accepted")
	}
	set, err := loadCertificates(config, nil, tolerateAll, log)
	if err != nil || len(set.forName("a.test")) != 1 || len(set.forName("b.test")) != 0 {
		t.Fatalf("want only the certificate of a.test: %v", err)
	}
	s := &Server{log: log, stats: Stats{TLS: new(TLSStats)}}
	s.liveConfig.Store(&liveConfig{config: config, certificates: set})
	s.warnExpiring()
	if faults := slices.Collect(s.FileFaults()); len(faults) != 1 || faults[0].Path != absent.Key {
		t.Errorf("got the faults %v, want that of %s", faults, absent.Key)
	}
	if err := os.Rename(absent.Key+".away", absent.Key); err != nil {
		t.Fatal(err)
	}
	s.reloadChangedCertificates()
	s.reloadChangedCertificates() // a change counts once it has lasted from one poll to the next
	if len(s.liveConfig.Load().certificates.forName("b.test")) != 1 || len(slices.Collect(s.FileFaults())) > 0 {
		t.Errorf("the restored certificate was not loaded: %v", s.Certificates())
	}
}

// writeTestPair writes a certificate for a name.
func writeTestPair(t *testing.T, name string) Certificate {
	t.Helper()
	certificate, _, err := developmentCertificate(t.TempDir(), []string{name}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(certificate.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	files := Certificate{Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key")}
	err = errors.Join(
		os.WriteFile(files.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate.Leaf.Raw}), 0o600),
		os.WriteFile(files.Key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600),
	)
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestMissingClientCAAcceptsNoClient(t *testing.T) {
	file := filepath.Join(t.TempDir(), "missing")
	authorities, err := loadClientAuthorities([]string{file}, tolerateAll)
	if err != nil {
		t.Fatal(err)
	}
	c := new(Server).newTLSConfigs(authorities)[file].tcp
	if c.ClientAuth != tls.RequireAndVerifyClientCert || !c.ClientCAs.Equal(x509.NewCertPool()) {
		t.Error("the handshake does not require a certificate from an empty set of roots")
	}
}
