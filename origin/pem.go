package origin

// pem.go reads the certificates and keys of origins. Origins that name the same file share one copy of it.

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"sync"

	"edgecdn/internal/pemfile"
	"edgecdn/internal/sitefile"
)

// pemFiles are the contents of the files that a configuration names.
type pemFiles struct {
	authorities, certificate, key pemFile
	s3Secret                      string
}

func (f *pemFiles) equal(other *pemFiles) bool {
	return f.s3Secret == other.s3Secret &&
		bytes.Equal(f.authorities.Text, other.authorities.Text) &&
		bytes.Equal(f.certificate.Text, other.certificate.Text) &&
		bytes.Equal(f.key.Text, other.key.Text)
}

// A pemFile is the content of one file. Its copies share the text and the parsed certificates.
type pemFile struct {
	pemfile.File
	roots func() (*x509.CertPool, error)
}

func newPEMFile(file pemfile.File) pemFile {
	parse := func() (*x509.CertPool, error) {
		all, err := file.Certificates()
		roots := x509.NewCertPool()
		for _, authority := range all {
			roots.AddCert(authority)
		}
		return roots, err
	}
	return pemFile{file, sync.OnceValues(parse)}
}

// A pemReader reads each file of one configuration once.
type pemReader struct {
	files    map[string]pemFile // by name
	previous map[string]pemFile // of the active configuration, whose unchanged origins stay
	faults   []sitefile.Fault   // those that were tolerated
}

func (r *pemReader) read(name string) (pemFile, error) {
	if file, known := r.files[name]; known || name == "" {
		return file, nil
	}
	content, err := pemfile.Read(name)
	if err != nil {
		return pemFile{}, err
	}
	file, known := r.previous[name]
	if !known || !bytes.Equal(file.Text, content.Text) {
		file = newPEMFile(content)
	}
	r.files[name] = file
	return file, nil
}

// readAll reads the files that cfg names.
func (r *pemReader) readAll(cfg *Config) (f pemFiles, err error) {
	for _, file := range []struct {
		key, name string
		content   *pemFile
	}{{"ca", cfg.CA, &f.authorities}, {"certificate", cfg.Certificate, &f.certificate}, {"key", cfg.Key, &f.key}} {
		*file.content, err = r.read(file.name)
		if err != nil {
			return f, fmt.Errorf("%s: %w", file.key, err)
		}
	}
	if cfg.S3 != nil {
		f.s3Secret, err = cfg.S3.readSecret()
	}
	return f, err
}
