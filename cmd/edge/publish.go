package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"edgecdn/admin"
	"edgecdn/publish"
)

// publishCmd uploads a site, or manages its versions.
type publishCmd struct {
	Source    string        `arg:"" optional:"" help:"Directory to publish, or a file with --path."`
	Host      string        `placeholder:"HOST" help:"Host of the site. It needs origin: published in the configuration."`
	Path      string        `placeholder:"PATH" help:"Replace only this file or directory of the live version."`
	SPA       bool          `name:"spa" help:"Serve index.html for unknown paths that have no file extension or that a browser navigates to."`
	Without   []string      `placeholder:"NODE" help:"Take this node out of DNS instead of waiting for it; may be repeated. Needs the drain scope."`
	Timeout   time.Duration `default:"2m" help:"How long to wait for all nodes to copy the files, and then to convert the new images."`
	List      bool          `help:"List the versions that are kept."`
	Rollback  bool          `help:"Make the previous version live again."`
	To        string        `placeholder:"VERSION" help:"With --rollback: make this version live."`
	Forget    bool          `help:"Delete all earlier versions and stop serving their files. Use it alone, or with a publish or rollback."`
	Remove    bool          `help:"Delete the whole site, including the live version."`
	Export    string        `placeholder:"FILE" help:"Write the live version to this tar archive; - for standard output."`
	From      string        `placeholder:"VERSION" help:"With --export: write this version."`
	Restore   string        `placeholder:"FILE" help:"Publish this tar or tar.gz archive, such as one from --export."`
	JSON      bool          `name:"json" help:"Print the receipt or list as JSON."`
	nodeFlags `embed:""`
}

// Help implements kong.HelpProvider.
func (c *publishCmd) Help() string {
	return `Uploads new files, waits until every serving node has them, and switches all nodes to the new version. Files of earlier versions, except HTML, are still served for a day. Links that point outside the directory, and dotfiles except .well-known, are skipped. _headers and _redirects are applied, not served. Needs a token with the publish scope.

Examples:

  edge publish ./dist --host www.example.com
  edge publish report.pdf --host www.example.com --path /files/report.pdf
  edge publish --list
  edge publish --rollback --host www.example.com
  edge publish --forget --host www.example.com
  edge publish --export site.tar --host www.example.com
  edge publish --restore site.tar --host www.example.com`
}

// Run performs the action that the flags select.
func (c *publishCmd) Run() error {
	if problem := c.usageProblem(); problem != "" {
		return codedError{errors.New("publish: " + problem), exitUsage}
	}
	if err := c.run(os.Stdout, os.Stderr); err != nil {
		return fmt.Errorf("publish: %w", err)
	}
	return nil
}

func (c *publishCmd) usageProblem() string {
	actions, uploads := 0, c.Source != "" || c.Restore != ""
	for _, given := range []bool{c.Source != "", c.List, c.Rollback, c.Remove, c.Export != "", c.Restore != "", c.Forget && !uploads && !c.Rollback} {
		if given {
			actions++
		}
	}
	switch {
	case actions != 1:
		return "pass exactly one of a directory, --list, --rollback, --forget, --remove, --export or --restore, as in: edge publish ./dist --host www.example.com"
	case c.Host == "" && !c.List:
		return "name the site with --host, such as --host www.example.com"
	case strings.Contains(c.Host, "/"):
		return "--host takes a name without a scheme or path, such as www.example.com"
	case c.To != "" && !c.Rollback:
		return "--to needs --rollback"
	case c.From != "" && c.Export == "":
		return "--from needs --export"
	case c.JSON && c.Export != "":
		return "--export writes a tar archive and cannot be combined with --json"
	case !uploads && (c.Path != "" || c.SPA || len(c.Without) > 0):
		return "--path, --spa and --without need a directory or file to publish"
	}
	return ""
}

func (c *publishCmd) run(stdout, stderr io.Writer) error {
	if c.List {
		return c.list(stdout)
	}
	if c.Export != "" {
		return c.export(stdout)
	}
	var receipt publish.Receipt
	var err error
	switch {
	case c.Source != "":
		receipt, err = c.publish(stderr)
	case c.Restore != "":
		receipt, err = c.restore(stderr)
	case c.Rollback:
		query := url.Values{"to": {c.To}, "forget": {fmt.Sprint(c.Forget)}}
		err = c.sendChange(nodeRequest{method: http.MethodPost, path: "/rollback?" + query.Encode()}, &receipt)
	case c.Remove:
		err = c.sendChange(nodeRequest{method: http.MethodDelete}, &receipt)
	default:
		err = c.sendChange(nodeRequest{method: http.MethodPost, path: "/forget"}, &receipt)
	}
	if err != nil {
		return err
	}
	if c.JSON {
		out := json.NewEncoder(stdout)
		out.SetIndent("", "  ")
		err = out.Encode(receipt)
	} else {
		err = printSiteReceipt(stdout, &receipt)
	}
	if receipt.ImagePreload != "" {
		c.followImages(receipt.ImagePreload, stderr)
	}
	if !receipt.Converged {
		return errors.New("the change is live, but the pending nodes have not confirmed it and may still serve the earlier files")
	}
	return err
}

// callSiteAPI sends a request whose path is relative to the site's API path.
func (c *publishCmd) callSiteAPI(q nodeRequest, result any) error {
	q.path, q.timeout = c.sitePath(q.path), cmp.Or(q.timeout, c.Timeout+requestTimeout)
	return c.callWith(q, result)
}

func (c *publishCmd) sitePath(rest string) string {
	return "/v1/sites/" + url.PathEscape(c.Host) + rest
}

// sendChange is like callSiteAPI, for a request that may take effect even if its response is lost.
func (c *publishCmd) sendChange(q nodeRequest, receipt *publish.Receipt) error {
	err := c.callSiteAPI(q, receipt)
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return err
	}
	if _, broken := errors.AsType[net.Error](err); broken || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w\nThe change may or may not be live: check with edge publish --list", err)
	}
	return err
}

func (c *publishCmd) publishQuery(dest string) string {
	query := url.Values{"path": {dest}, "spa": {fmt.Sprint(c.SPA)}, "forget": {fmt.Sprint(c.Forget)}, "timeout": {c.Timeout.String()}}
	if len(c.Without) > 0 {
		query.Set("without", strings.Join(c.Without, ","))
	}
	return "?" + query.Encode()
}

func printOmitted(stderr io.Writer, omitted publish.Omitted) {
	for _, s := range omitted.Skipped {
		fmt.Fprintf(stderr, "skipped %q: %s\n", s.Path, s.Reason)
	}
	if more := omitted.SkippedTotal - len(omitted.Skipped); more > 0 {
		fmt.Fprintf(stderr, "skipped %d more\n", more)
	}
}

func (c *publishCmd) publish(stderr io.Writer) (receipt publish.Receipt, err error) {
	dir, root, dest, err := c.resolveSource()
	if err != nil {
		return receipt, err
	}
	listing, err := publish.Scan(dir, root)
	if err = cmp.Or(err, listing.CheckNotEmpty()); err != nil {
		return receipt, fmt.Errorf("%s: %w", c.Source, err)
	}
	printOmitted(stderr, listing.Omitted)
	files := slices.Clone(listing.Files)
	for i, f := range listing.Files {
		if files[i].Path = dest; root == "." {
			files[i].Path = path.Join(dest, f.Path)
		}
	}
	body, _ := json.Marshal(admin.FileList{Files: files}) // cannot fail
	var list admin.MissingFileList
	if err := c.callSiteAPI(nodeRequest{method: http.MethodPost, path: "/missing", body: body}, &list); err != nil {
		return receipt, err
	}
	if err := c.upload(dir, listing.Files, list.Missing, stderr); err != nil {
		return receipt, err
	}
	err = c.sendChange(nodeRequest{method: http.MethodPut, path: c.publishQuery(dest), body: body}, &receipt)
	receipt.Omitted = listing.Omitted
	return receipt, err
}

// resolveSource returns the source's directory, its name in that directory, and its destination in the
// site.
func (c *publishCmd) resolveSource() (dir fs.FS, root, dest string, err error) {
	info, err := os.Stat(c.Source)
	root, dest = filepath.Base(c.Source), strings.Trim(c.Path, "/")
	switch {
	case err != nil:
		return nil, "", "", err
	case info.IsDir():
		return os.DirFS(c.Source), ".", dest, nil
	case c.Path == "":
		return nil, "", "", codedError{fmt.Errorf("%s is a file: give a directory, or add the file to the site with --path /%s", c.Source, root), exitUsage}
	case strings.HasSuffix(c.Path, "/"):
		dest = path.Join(dest, root)
	}
	return os.DirFS(filepath.Dir(c.Source)), root, dest, nil
}

// upload sends the files with the missing hashes in one request.
func (c *publishCmd) upload(dir fs.FS, files []publish.File, missing []publish.Hash, stderr io.Writer) error {
	if len(missing) == 0 {
		return nil
	}
	byHash := map[publish.Hash]publish.File{}
	for _, f := range files {
		byHash[f.Hash] = f
	}
	var wanted []publish.File
	var size int64
	for _, h := range missing {
		wanted, size = append(wanted, byHash[h]), size+byHash[h].Size
	}
	fmt.Fprintf(stderr, "uploading %d of %s, %s\n", len(wanted), pluralize(int64(len(files)), "file"), formatBytes(size))
	err := c.callSiteAPI(nodeRequest{method: http.MethodPost, path: "/files", timeout: publish.TimeoutMax, openBody: func() io.ReadCloser {
		r, w := io.Pipe()
		go func() {
			if err := publish.WriteBlobs(w, dir, wanted); err != nil {
				w.CloseWithError(codedError{fmt.Errorf("%s changed or became unreadable during the upload: %w", c.Source, err), exitFailed})
			}
			w.Close()
		}()
		return r
	}}, new(any))
	if local, ok := errors.AsType[codedError](err); ok {
		return local // not the node's fault
	}
	return err
}

func printSiteReceipt(stdout io.Writer, r *publish.Receipt) error {
	w := newColumns(stdout)
	if v := r.Version; v != nil {
		fmt.Fprintf(w, "%s: version %s is live, %s, %s\n", r.Host, v.ID.Short(), pluralize(int64(v.Files), "file"), formatBytes(v.Bytes))
	} else {
		fmt.Fprintf(w, "%s: removed\n", r.Host)
	}
	for _, n := range r.Nodes {
		fmt.Fprintf(w, "  %s\t%s\n", n.Name, strings.TrimSuffix(n.State+": "+n.Detail, ": "))
	}
	if r.Retained > 0 {
		fmt.Fprintf(w, "still served until %s at the latest: %s of earlier versions; --forget deletes them now\n",
			formatTime(&r.RetainedUntil, ""), pluralize(int64(r.Retained), "file"))
	}
	if !r.Expires.IsZero() {
		fmt.Fprintln(w, "the preview expires at", formatTime(&r.Expires, ""))
	}
	for _, line := range r.Unsupported {
		fmt.Fprintf(w, "ignored %s:%d: %s\n", line.File, line.Number, line.Reason)
	}
	if more := r.UnsupportedTotal - len(r.Unsupported); more > 0 {
		fmt.Fprintf(w, "ignored %d more\n", more)
	}
	if r.Note != "" {
		fmt.Fprintln(w, "note:", r.Note)
	}
	return w.Flush()
}

func (c *publishCmd) list(stdout io.Writer) error {
	var list admin.SiteList
	if err := c.callOrPrint(http.MethodGet, "/v1/sites?host="+url.QueryEscape(c.Host), &list, c.JSON, stdout); err != nil || c.JSON {
		return err
	}
	if len(list.Sites) == 0 {
		_, err := fmt.Fprintln(stdout, "nothing is published")
		return err
	}
	w := newColumns(stdout)
	fmt.Fprintln(w, "HOST\tVERSION\tSTATE\tPUBLISHED\tBY\tFILES\tSIZE")
	for _, site := range list.Sites {
		state := "live"
		for _, v := range site.Versions {
			if slices.Contains(site.Conflicts, v.ID) {
				state = "conflict"
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d\t%s\n", site.Host, v.ID.Short(), state, formatTime(&v.Time, ""), v.Actor, v.Files, formatBytes(v.Bytes))
			state = "kept"
		}
	}
	for _, site := range list.Sites {
		if !site.Expires.IsZero() {
			fmt.Fprintf(w, "%s is a preview and expires at %s\n", site.Host, formatTime(&site.Expires, ""))
		}
		if site.MissingFiles > 0 || site.Problem != "" {
			fmt.Fprintf(w, "%s is incomplete on this node: %s\n", site.Host, cmp.Or(site.Problem, pluralize(site.MissingFiles, "file")+" to copy"))
		}
	}
	return w.Flush()
}
