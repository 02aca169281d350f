package main

// publish_archive.go implements edge publish --export and --restore.

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"

	"edgecdn/internal/durable"
	"edgecdn/publish"
)

// export writes a version to a file, which is replaced only by a complete archive.
func (c *publishCmd) export(stdout io.Writer) error {
	if c.Export == "-" {
		_, err := c.download(stdout)
		return err
	}
	if info, err := os.Lstat(c.Export); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file: give a file name, or - for standard output", c.Export)
	}
	dir := filepath.Dir(c.Export)
	f, err := os.CreateTemp(dir, ".edge-export-")
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", c.Export, errors.Unwrap(err))
	}
	defer os.Remove(f.Name())
	size, err := c.download(f)
	if err = cmp.Or(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := cmp.Or(os.Rename(f.Name(), c.Export), durable.SyncDir(dir)); err != nil {
		return err
	}
	_, err = fmt.Fprintf(stdout, "%s: exported to %s, %s\n", c.Host, c.Export, formatBytes(size))
	return err
}

func (c *publishCmd) download(w io.Writer) (size int64, err error) {
	resp, err := c.send(nodeRequest{
		method: http.MethodGet, path: c.sitePath("/export?version=" + url.QueryEscape(c.From)), timeout: publish.TimeoutMax,
		readResponse: func(body io.Reader, _ func()) (err error) {
			if size, err = io.Copy(w, body); err != nil {
				return fmt.Errorf("the export is incomplete: %w; edge status reports damaged files", err)
			}
			return nil
		},
	})
	if err == nil && resp.status != http.StatusOK {
		err = resp.asError()
	}
	return size, err
}

// restore publishes a tar or tar.gz archive.
func (c *publishCmd) restore(stderr io.Writer) (receipt publish.Receipt, err error) {
	info, err := os.Stat(c.Restore)
	if err != nil {
		return receipt, err
	} else if !info.Mode().IsRegular() {
		return receipt, codedError{fmt.Errorf("%s is not a regular file: --restore takes a tar or tar.gz archive", c.Restore), exitUsage}
	}
	f, err := os.Open(c.Restore)
	if err != nil {
		return receipt, err
	}
	defer f.Close()
	err = c.sendChange(nodeRequest{
		method: http.MethodPut, path: c.publishQuery(c.Path), timeout: publish.TimeoutMax + c.Timeout,
		openBody: func() io.ReadCloser { return io.NopCloser(io.NewSectionReader(f, 0, info.Size())) },
	}, &receipt)
	printOmitted(stderr, receipt.Omitted)
	return receipt, err
}
