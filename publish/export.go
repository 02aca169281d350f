package publish

// export.go writes a version as a tar archive, from which Site.Unpack recreates the same version.

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
)

// Comments in a global PAX header, which tar ignores.
const (
	spaComment    = "edge publish --spa"    // marks the export of a single-page application
	exportComment = "edge publish --export" // marks a top folder as intentional
)

// Export is a version that is about to be written as an archive.
type Export struct {
	Version Version

	site     *Site
	manifest *manifest
}

// Export returns the version whose ID begins with prefix, or the live one for "".
func (s *Site) Export(ctx context.Context, prefix string) (*Export, error) {
	<-s.sites.joinDone
	v, err := s.catchUp(ctx)
	if err != nil && (prefix == "" || len(v.Versions) == 0) {
		return nil, fail(ErrUnavailable, "cannot read the site's versions: %v", err)
	} else if len(v.Versions) == 0 {
		return nil, fail(ErrInvalid, "nothing is published for %s", s.displayName())
	}
	version, err := v.findVersion(cmp.Or(prefix, v.liveID().String()))
	if err != nil {
		return nil, err
	}
	m := v.manifests[version.ID]
	if lacking := s.blobs.missingFiles(m.Files); len(lacking) > 0 {
		return nil, fail(ErrUnavailable, "%d of the version's files are not on this node's disk, such as %q: try another node", len(lacking), lacking[0].Path)
	}
	return &Export{version, s, m}, nil
}

// WriteTar writes the archive and checks the hash of each file. After an error the archive
// has no end marker, so it cannot be published.
func (e *Export) WriteTar(ctx context.Context, w io.Writer) error {
	defer e.site.holdFiles(&Change{Files: e.manifest.Files})()
	buffered, buf := bufio.NewWriterSize(w, copyBufferBytes), make([]byte, copyBufferBytes)
	archive := tar.NewWriter(buffered)
	if e.manifest.SPA || topFolder(e.manifest.Files) != "" {
		comment := exportComment
		if e.manifest.SPA {
			comment = spaComment
		}
		if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeXGlobalHeader, PAXRecords: map[string]string{"comment": comment}}); err != nil {
			return err
		}
	}
	for _, f := range e.manifest.Files {
		if e.manifest.ignores(f) { // restoring the archive would activate this file
			continue
		}
		if err := e.writeFile(ctx, archive, f, buf); err != nil {
			return fmt.Errorf("export %q: %w", f.Path, err)
		}
	}
	return cmp.Or(archive.Close(), buffered.Flush())
}

func (e *Export) writeFile(ctx context.Context, archive *tar.Writer, f File, buf []byte) error {
	content, err := e.site.open(ctx, f, 0, f.Size)
	if err != nil {
		return err
	}
	defer content.Close()
	if err := archive.WriteHeader(&tar.Header{Name: f.Path, Size: f.Size, Mode: 0o644, ModTime: e.Version.Time}); err != nil {
		return err
	}
	got, err := digest(archive, content, buf)
	if err == nil && got.Hash != f.Hash {
		return fail(ErrUnavailable, "the stored file is damaged")
	}
	return err
}
