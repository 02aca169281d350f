package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"edgecdn/cache/store"
	"edgecdn/internal/unit"
	"edgecdn/node"
)

// storeCmd inspects the disk cache of a stopped node.
type storeCmd struct {
	Ls     storeLsCmd     `cmd:"" help:"List the objects in a stopped node's disk cache."`
	Stat   storeStatCmd   `cmd:"" help:"Show totals for a stopped node's disk cache."`
	Verify storeVerifyCmd `cmd:"" help:"Check a stopped node's disk cache for corruption."`
}

// Help implements kong.HelpProvider.
func (storeCmd) Help() string {
	return `Nothing is changed. A directory in use is refused.

Examples:

  edge store stat --data /var/lib/edge
  edge store ls --data /var/lib/edge
  edge store verify --data /var/lib/edge`
}

// storeFlags selects the cache directories.
type storeFlags struct {
	Directory []string `arg:"" optional:"" placeholder:"DIRECTORY" help:"Disk cache directories, as listed under store.disk in edge.yaml. Default: cache in the data directory."`
	Data      string   `env:"EDGE_DATA" default:"./data" placeholder:"DIR" help:"Data directory of the node."`
}

func (f storeFlags) directories() []string {
	if len(f.Directory) > 0 {
		return f.Directory
	}
	return []string{filepath.Join(findData(f.Data), "cache")}
}

// storeLsCmd lists objects.
type storeLsCmd struct {
	storeFlags `embed:""`
	JSON       bool `name:"json" help:"Print one JSON object per line."`
}

// Help implements kong.HelpProvider.
func (c *storeLsCmd) Help() string {
	return `Prints one line per object, oldest first: body size, time stored, remaining TTL (negative if stale) and cache key.

Examples:

  edge store ls --data /var/lib/edge
  edge store ls --json /mnt/disk1 /mnt/disk2 | head`
}

// Run prints the objects.
func (c *storeLsCmd) Run() error { return c.run(os.Stdout) }

func (c *storeLsCmd) run(stdout io.Writer) error {
	w := bufio.NewWriter(stdout)
	now := time.Now()
	for _, dir := range c.directories() {
		var writeErr error
		err := store.List(dir, func(l store.ListedObject) bool {
			writeErr = c.printObject(w, l, now)
			return writeErr == nil
		})
		if err := errors.Join(err, writeErr); err != nil {
			return err
		}
	}
	return w.Flush()
}

func (c *storeLsCmd) printObject(w io.Writer, l store.ListedObject, now time.Time) error {
	stored := time.Unix(0, l.Meta.Stored)
	fresh := time.Unix(0, l.Meta.FreshUntil).Sub(now).Round(time.Second)
	if c.JSON {
		return json.NewEncoder(w).Encode(struct {
			Key          string    `json:"key"`
			Bytes        int64     `json:"bytes"`
			Stored       time.Time `json:"stored"`
			FreshSeconds int64     `json:"fresh_seconds"`
		}{l.Key, l.Meta.Length, stored.UTC(), int64(fresh.Seconds())})
	}
	key := l.Key
	if quoted := strconv.Quote(key); quoted != `"`+key+`"` {
		key = quoted // keys come from clients and may contain terminal escapes
	}
	_, err := fmt.Fprintf(w, "%12d  %s  %10s  %s\n", l.Meta.Length, stored.UTC().Format(time.RFC3339), fresh, key)
	return err
}

// storeStatCmd shows the totals of each cache directory.
type storeStatCmd struct {
	storeFlags `embed:""`
}

// Help implements kong.HelpProvider.
func (c *storeStatCmd) Help() string {
	return `Example:

  edge store stat --data /var/lib/edge`
}

// Run prints the totals.
func (c *storeStatCmd) Run() error { return c.run(os.Stdout) }

func (c *storeStatCmd) run(stdout io.Writer) error {
	w := newColumns(stdout)
	for _, dir := range c.directories() {
		i, err := store.Inspect(dir)
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "directory\t%s (format %d)\n", i.Path, i.FormatVersion)
		fmt.Fprintf(w, "objects\t%d, plus %d slices of large objects\n", i.Objects, i.Slices)
		fmt.Fprintf(w, "bytes\t%s in %d segment files, %s of them in use\n", formatBytes(i.Bytes), i.Segments, formatBytes(i.LiveBytes))
		fmt.Fprintf(w, "unsealed\t%d segments, %s of incomplete writes\n", i.Unsealed, unit.Bytes(i.TornBytes).Approximate())
		fmt.Fprintf(w, "damaged\t%d segments\n", i.BadSegments)
	}
	return w.Flush()
}

// storeVerifyCmd reads every record and reports corruption.
type storeVerifyCmd struct {
	storeFlags `embed:""`
}

// Help implements kong.HelpProvider.
func (c *storeVerifyCmd) Help() string {
	return `Verifies every record's checksum without changing anything, and exits with 1 if a record or file is corrupt or missing. Progress goes to standard error. No manual repair is needed: a running node verifies records as it reads them and discards corrupt ones.

Example:

  edge store verify --data /var/lib/edge`
}

// Run verifies the directories.
func (c *storeVerifyCmd) Run() error { return c.run(os.Stdout, os.Stderr) }

func (c *storeVerifyCmd) run(stdout, stderr io.Writer) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	damages := 0
	for _, dir := range c.directories() {
		progress := verifyProgress{w: stderr, isTerminal: node.IsTerminal(stderr), dir: dir}
		err := store.Verify(ctx, dir, progress.update, func(d store.Damage) {
			damages++
			fmt.Fprintf(stdout, "%s/%s at %d: %v", dir, d.Segment, d.Offset, d.Err)
			if d.Key != "" {
				fmt.Fprintf(stdout, ": %q", d.Key)
			}
			fmt.Fprintln(stdout)
		})
		progress.end()
		if err != nil {
			return err
		}
		fmt.Fprintf(stdout, "%s: %s read\n", dir, formatBytes(progress.bytesRead))
	}
	if damages > 0 {
		return fmt.Errorf("store verify: %d records or segments are damaged", damages)
	}
	return nil
}

// verifyProgress prints how much of a directory has been read.
type verifyProgress struct {
	w             io.Writer
	isTerminal    bool
	dir           string
	bytesRead     int64
	printedTenths int64 // progress last printed, in tenths of the total
}

func (p *verifyProgress) update(done, total int64) {
	p.bytesRead = done
	if p.isTerminal {
		fmt.Fprintf(p.w, "\r%s: %s of %s", p.dir, formatBytes(done), formatBytes(total))
		return
	}
	if total == 0 || done == total {
		return // the caller prints the final result
	}
	if tenths := done * 10 / total; tenths > p.printedTenths {
		p.printedTenths = tenths
		fmt.Fprintf(p.w, "%s: %s of %s\n", p.dir, formatBytes(done), formatBytes(total))
	}
}

func (p *verifyProgress) end() {
	if p.isTerminal {
		fmt.Fprintln(p.w)
	}
}
