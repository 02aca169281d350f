package publish

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

func TestHostConfigurationIsNeverServed(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a, site := nodes[0], nodes[0].testSite()
		l, _ := site.Unpack(bytes.NewReader(archive([]string{"index.html", "text", "docs/_headers", "text"})), WholeLimit)
		if !slices.Equal(l.Skipped, []Skipped{{"docs/_headers", misplacedRuleFileReason}}) {
			t.Errorf("left out: %v", l.Skipped)
		}
		files, hidden := l.Files, []string{"", "text"}
		for _, name := range []string{"_headers", "_redirects", "_headers.gz", "docs/_headers"} {
			files, hidden = append(files, File{Path: name, Hash: files[0].Hash, Size: 4}), append(hidden, name, "404")
		}
		m, _ := newManifest(files, false) // as release c12f149 stored them
		version, _ := m.toVersion("", a.now())
		v := site.successor(a.state(), &Change{Action: Publish}, version, m)
		v.Retained = []retainedFile{{files[1], a.now().AddDate(0, 0, 1)}}
		v.seal()
		site.activate(v)
		a.wantContent(hidden...)
		if r := a.change(Change{Action: Publish, Files: files}); r.Version.Files != 3 || r.Retained != 0 || r.Note != misplacedRuleFileReason {
			t.Errorf("a list from an older client: %+v", r)
		}
		a.wantContent(hidden...)
	})
}

func TestLinks(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		files, dir := []string{"v1/d/a", "a", "v1.txt", "t", ".env", "secret", "_headers", "secret"}, fstest.MapFS{}
		for pair := range slices.Chunk(files, 2) {
			dir[pair[0]] = &fstest.MapFile{Data: []byte(pair[1])}
		}
		var links []tar.Header
		for name, target := range map[string]string{
			"latest": "./v1/", "v1/t": "../v1.txt", "deep": "latest/d", "back": "deep/../t", "v1/up": "..", "self": "self",
			"env": ".env", "h": "_headers", "out": "../v1", "abs": "/v1", "none": "v2", "p/q": "../q", "q/p": "../p",
		} {
			dir[name] = &fstest.MapFile{Data: []byte(target), Mode: fs.ModeSymlink}
			links = append(links, tar.Header{Name: name, Linkname: target, Typeflag: tar.TypeSymlink})
		}
		check := func(l Listing, err error) {
			var got []string
			for _, f := range l.Files {
				got = append(got, f.Path)
			}
			want := []string{"_headers", "back", "deep/a", "latest/d/a", "latest/t", "v1.txt", "v1/d/a", "v1/t"}
			if diff := cmp.Diff(want, sortedSet(got)); diff != "" || err != nil || l.SkippedTotal != 11 {
				t.Fatalf("%v, left out %v\n%s", err, l.Skipped, diff)
			}
			nodes[0].change(Change{Action: Publish, Files: l.Files})
			nodes[0].wantContent("back", "t", "deep/a", "a")
		}
		check(nodes[0].testSite().Unpack(bytes.NewReader(archive(files, links...)), WholeLimit))
		check(Scan(dir, "."))
	})
}

func TestLinksCannotMultiplyWithoutLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("reaches a large limit")
	}
	links := linkSet{}
	for i := range 7 * 20 {
		links.add(fmt.Sprint(i%7, "/", i), fmt.Sprint("../", i%7+1))
	}
	wantError(t, new(Listing).followLinks(links), ErrInvalid, "too many symbolic links")
	wantError(t, (&Listing{Files: []File{{Path: "7/a"}}}).followLinks(links), ErrInvalid, "at most 50000 files")
}

func TestArchiveFormats(t *testing.T) {
	zip := func(content []byte) string {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		w.Write(content)
		w.Close()
		return b.String()
	}
	plain, zeros := archive([]string{"BZh.html", "page"}), strings.Repeat("\x00", 10240)
	whole := zip(plain)
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		for _, tt := range [][2]string{
			{string(plain)}, {whole + zeros}, {whole + "\x00"}, {zip(plain[:600]) + zip(nil) + zip(plain[600:]) + zeros},
			{whole[:len(whole)-8] + zeros, "checksum"}, {whole + zeros + "x", "other data"}, {whole + "some more text", "invalid header"},
			{"PK\x03\x04", "in zip format"}, {"\xfd7zXZ\x00" + zeros, "in xz format"},
		} {
			if l, err := nodes[0].testSite().Unpack(strings.NewReader(tt[0]), WholeLimit); tt[1] != "" {
				wantError(t, err, ErrInvalid, tt[1])
			} else if err != nil || len(l.Files) != 1 {
				t.Errorf("%d bytes: %v, %v", len(tt[0]), l.Files, err)
			}
		}
	})
}

func TestReceiptNamesTheRulesOfOtherServices(t *testing.T) {
	for _, name := range []string{"netlify.toml", "vercel.json"} {
		after := &manifest{Files: []File{{Path: indexFile}, {Path: name}}}
		note := new(Change).receiptNote(new(manifest), after)
		if !strings.HasPrefix(note, name+" is served as a file") {
			t.Errorf("the note is %q, want one about %s", note, name)
		}
	}
}
