package publish

// source.go reads files from a directory, a tar archive of a directory, or a tar archive of blobs.

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
)

// Listing is the content of a directory or archive.
type Listing struct {
	Files []File
	SPA   bool // the archive is the export of a single-page application
	// TopFolder is the directory that contains all files of an archive, if any. It is empty for an
	// export.
	TopFolder string
	Omitted
}

// Omitted lists the skipped files and directories.
type Omitted struct {
	Skipped      []Skipped `json:"skipped,omitempty"` // The first 1,000 skipped entries.
	SkippedTotal int       `json:"skipped_total,omitempty"`
}

// Skipped is a file or directory that was left out.
type Skipped struct {
	Path   string `json:"path"`
	Reason string `json:"reason"`
}

func (o *Omitted) skip(name, reason string) {
	if n := len(o.Skipped); n > 0 && strings.HasPrefix(name, o.Skipped[n-1].Path+"/") {
		return // its directory is already listed
	}
	if o.SkippedTotal++; len(o.Skipped) < skippedMax {
		o.Skipped = append(o.Skipped, Skipped{strings.Clone(name[:min(len(name), pathBytesMax)]), reason})
	}
}

// CheckNotEmpty returns an explanatory error if there is nothing to publish.
func (l *Listing) CheckNotEmpty() error {
	switch {
	case len(l.Files) > 0:
		return nil
	case l.SkippedTotal > 0:
		return fail(ErrInvalid, "%v: all were skipped, such as %q: %s", errEmpty, l.Skipped[0].Path, l.Skipped[0].Reason)
	}
	return errEmpty
}

// Scan lists and hashes the files at root, which is "." or a single file.
func Scan(dir fs.FS, root string) (Listing, error) {
	var l Listing
	buf, links := make([]byte, copyBufferBytes), linkSet{}
	err := fs.WalkDir(dir, root, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if reason := omitReason(name, entry.Type()); reason != "" {
			if l.skip(name, reason); entry.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if entry.IsDir() {
			return nil
		}
		if entry.Type()&fs.ModeSymlink != 0 {
			target, err := fs.ReadLink(dir, name)
			return cmp.Or(err, links.add(name, target))
		}
		return l.add(dir, name, buf)
	})
	if err == nil {
		err = l.followLinks(links)
	}
	return l, err
}

func (l *Listing) add(dir fs.FS, name string, buf []byte) error {
	content, err := dir.Open(name)
	if err != nil {
		return err
	}
	defer content.Close()
	info, err := content.Stat()
	if err != nil {
		return err
	}
	if err := checkLimits(name, info.Size(), len(l.Files)); err != nil {
		return err
	}
	f, err := digest(io.Discard, content, buf)
	f.Path = name
	l.Files = append(l.Files, f)
	return err
}

// WriteBlobs writes files from dir in the format that Site.Upload reads.
func WriteBlobs(w io.Writer, dir fs.FS, files []File) error {
	out := newBlobWriter(w)
	for _, f := range files {
		content, err := dir.Open(f.Path)
		if err != nil {
			return err
		}
		if err := out.add(f.Hash, f.Size, content); err != nil {
			return fmt.Errorf("%s: %w", f.Path, err)
		}
	}
	return out.close()
}

// blobWriter writes a tar archive whose entries are named by their hashes.
type blobWriter struct {
	buffered *bufio.Writer
	archive  *tar.Writer
	buf      []byte
}

func newBlobWriter(w io.Writer) *blobWriter {
	buffered := bufio.NewWriterSize(w, copyBufferBytes)
	return &blobWriter{buffered, tar.NewWriter(buffered), make([]byte, copyBufferBytes)}
}

// add writes a blob and closes content.
func (w *blobWriter) add(h Hash, size int64, content io.ReadCloser) error {
	defer content.Close()
	if err := w.archive.WriteHeader(&tar.Header{Name: h.String(), Size: size, Mode: 0o644}); err != nil {
		return err
	}
	_, err := io.CopyBuffer(w.archive, io.LimitReader(content, size), w.buf)
	return cmp.Or(err, w.archive.Flush())
}

func (w *blobWriter) close() error { return cmp.Or(w.archive.Close(), w.buffered.Flush()) }

// Upload stores a tar archive of blobs, each named by its hash. Complete blobs are kept even if the
// upload is interrupted.
func (s *Site) Upload(r io.Reader, allowance Allowance) error {
	return s.store(allowance, func(b *batch) error {
		return readTar(r, s.sites.storageLimit(), func(h *tar.Header, content io.Reader) error {
			var want Hash
			if err := cmp.Or(want.UnmarshalText([]byte(h.Name)), checkLimits(h.Name, h.Size, 0)); err != nil {
				return err
			}
			f, err := b.add(content, h.Size)
			if err == nil && f.Hash != want {
				return fail(ErrInvalid, "the content sent as %s has a different hash: did the file change during the upload?", want)
			}
			return err
		})
	})
}

// Unpack stores the files of a tar archive of a directory and lists them. Names in the
// archive never reach the file system.
func (s *Site) Unpack(r io.Reader, allowance Allowance) (Listing, error) {
	var l Listing
	files := map[string]File{} // for duplicate names the later entry wins, as in tar
	links, exported := linkSet{}, false
	err := s.store(allowance, func(b *batch) error {
		return readTar(r, s.sites.storageLimit(), func(h *tar.Header, content io.Reader) (err error) {
			name, mode := entryName(h.Name), h.FileInfo().Mode()
			if h.Typeflag == tar.TypeXGlobalHeader || mode.IsDir() && (name == "" || name == ".") {
				l.SPA = l.SPA || h.PAXRecords["comment"] == spaComment
				exported = exported || l.SPA || h.PAXRecords["comment"] == exportComment
				return nil
			}
			// tar writes the second name of a file as a hard link to the first.
			f, linked := files[entryName(h.Linkname)]
			reason := omitReason(name, mode)
			if h.Typeflag == tar.TypeLink && (!linked || f.isRuleFile() && !isHostConfig(name)) {
				reason = cmp.Or(reason, linkTargetMissingReason)
			}
			if reason != "" {
				l.skip(name, reason)
				return nil
			}
			if mode.IsDir() {
				return nil
			}
			if delete(links, name); mode&fs.ModeSymlink != 0 {
				delete(files, name)
				return links.add(name, h.Linkname)
			}
			if err = checkLimits(name, h.Size, len(files)); err == nil && h.Typeflag != tar.TypeLink {
				f, err = b.add(content, h.Size)
			}
			f.Path = strings.Clone(name)
			files[f.Path] = f
			return err
		})
	})
	if l.Files = slices.Collect(maps.Values(files)); err == nil {
		err = l.followLinks(links)
	}
	if !exported {
		l.TopFolder = topFolder(l.Files)
	}
	return l, err
}

func entryName(name string) string { return strings.TrimSuffix(strings.TrimPrefix(name, "./"), "/") }

const (
	tarEndBytes      = 1024      // two empty blocks end an archive
	tarOverheadBytes = 256 << 20 // allowed for headers, padding and skipped files
)

var errArchiveSize = failure{ErrNoSpace, "the archive is larger than publish.bytes"}

// readTar calls each for every entry of a plain or gzipped tar archive. limit is the maximum content
// size.
func readTar(r io.Reader, limit int64, each func(*tar.Header, io.Reader) error) (err error) {
	buffered := bufio.NewReaderSize(r, copyBufferBytes)
	in := &io.LimitedReader{R: buffered, N: limit + tarOverheadBytes}
	start, _ := buffered.Peek(tarEndBytes / 2) // the next read returns any error again
	if format := unsupportedFormat(start); format != "" {
		return fail(ErrInvalid, "the upload is in %s format: send a tar or tar.gz archive, or unpack it and publish the directory", format)
	}
	if bytes.HasPrefix(start, []byte("\x1f\x8b")) {
		in.R, err = newPaddedGzip(buffered)
	}
	if err == nil {
		err = readEntries(in, each)
	}
	_, explained := errors.AsType[failure](err)
	switch {
	case in.N <= 0:
		return errArchiveSize
	case err == nil || explained:
		return err
	}
	return fail(ErrInvalid, "the upload is not a complete tar or tar.gz archive: %v", err)
}

// trailingZeroCounter is a writer that counts trailing zero bytes.
type trailingZeroCounter int

func (z *trailingZeroCounter) Write(p []byte) (int, error) {
	rest := bytes.TrimRight(p, "\x00")
	if len(rest) > 0 {
		*z = 0
	}
	*z += trailingZeroCounter(len(p) - len(rest))
	return len(p), nil
}

func readEntries(in *io.LimitedReader, each func(*tar.Header, io.Reader) error) error {
	remaining := in.N // content budget; sparse entries expand beyond the bytes read
	var zeros trailingZeroCounter
	for archive := tar.NewReader(io.TeeReader(in, &zeros)); ; {
		zeros = 0
		h, err := archive.Next()
		switch {
		case err == io.EOF && zeros < tarEndBytes: // archive/tar accepts truncation between entries
			return io.ErrUnexpectedEOF
		case err == io.EOF:
			_, err = io.Copy(io.Discard, in) // gzip's checksum comes last
			return err
		case err != nil:
			return err
		}
		if remaining -= h.Size; remaining < 0 {
			return errArchiveSize
		}
		if err := each(h, archive); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, archive); err != nil {
			return err
		}
	}
}
