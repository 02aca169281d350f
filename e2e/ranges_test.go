package e2e

// These tests send multi-range requests for files from each kind of origin.

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"mime"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
)

// rangeSources are the top-level folders that startRangeSite serves. All have the same files.
var rangeSources = []string{"server", "private", "whole", "directory", "directory-bypass", "published", "published-bypass"}

// startRangeSite serves files, given as alternating names and contents, under each of rangeSources.
func startRangeSite(t *testing.T, files ...string) *node {
	dir := siteDir(t, append(files, "_headers", "/*.bin\n  Content-Type: application/octet-stream\n")...)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		source, name := filepath.Split(r.URL.Path)
		w.Header().Set("Etag", `"1"`)
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Cache-Control", "max-age=600")
		switch source {
		case "/private/":
			w.Header().Set("Cache-Control", "private")
		case "/whole/": // no support for ranges
			r.Header.Del("Range")
		}
		response := httptest.NewRecorder()
		maps.Copy(response.Header(), w.Header())
		http.ServeFile(response, r, filepath.Join(dir, name))
		maps.Copy(w.Header(), response.Header())
		body := response.Body.String()
		if strings.HasPrefix(w.Header().Get("Content-Type"), "multipart/") {
			body = "\r\n" + body // as nginx and Apache send it; zsync loops without it
			w.Header().Set("Content-Length", fmt.Sprint(len(body)))
		}
		w.WriteHeader(response.Code)
		io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	old := time.Now().Add(-time.Hour)
	for i := 0; i < len(files); i += 2 {
		noError(t, os.Chtimes(filepath.Join(dir, files[i]), old, old))
	}
	n, _ := startConfigured(t, publishedConfig+fmt.Sprintf(`origins: {server: {url: %q}, files: {directory: %q}}
hosts:
  - names: ["*"]
    origin: server
    routes:
      - {path: /directory/*, origin: files, rewrite: {strip_prefix: /directory}}
      - {path: /directory-bypass/*, origin: files, rewrite: {strip_prefix: /directory-bypass}, cache: {bypass: true}}
      - {path: /published/*, origin: published, rewrite: {strip_prefix: /published}}
      - {path: /published-bypass/*, origin: published, rewrite: {strip_prefix: /published-bypass}, cache: {bypass: true}}
`, server.URL, dir))
	n.publish(t, 0, dir)
	return n
}

func seededBytes(size int) []byte {
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// rangeFiles maps names to sizes. The small file is stored whole, and the large one in slices.
var rangeFiles = map[string]int{"small.bin": 900_000, "large.bin": 5 << 20}

func TestManyRanges(t *testing.T) {
	t.Setenv("GODEBUG", "httpservecontentmaxranges=0") // otherwise the test's origin ignores more than 200 ranges
	const count, length = 256, 100
	content := string(seededBytes(rangeFiles["large.bin"]))
	n := startRangeSite(t, "small.bin", content[:rangeFiles["small.bin"]], "large.bin", content)
	c := &client{Client: http.DefaultClient, baseURL: "http://" + n.http}
	for name, size := range rangeFiles {
		var ranges []string
		for i := range count {
			ranges = append(ranges, fmt.Sprintf("%d-%d", size/count*i+7, size/count*i+6+length))
		}
		for _, source := range rangeSources {
			for _, turn := range []string{"first", "second"} {
				a := c.get(t, "/"+source+"/"+name, "Range", "bytes="+strings.Join(ranges, ","))
				what := fmt.Sprintf("%s request for %s/%s (%s)", turn, source, name, a.Header.Get("Cache-Status"))
				_, params, _ := mime.ParseMediaType(a.Header.Get("Content-Type"))
				if a.StatusCode != 206 || params["boundary"] == "" {
					t.Errorf("%s: status %d, %v", what, a.StatusCode, a.Header)
					continue
				}
				parts := multipart.NewReader(strings.NewReader(a.body), params["boundary"])
				for i, at := range ranges {
					part, err := parts.NextPart()
					if err != nil {
						t.Fatalf("%s: part %d: %v", what, i, err)
					}
					if string(must(io.ReadAll(part))) != content[size/count*i+7:][:length] || part.Header.Get("Content-Type") != "application/octet-stream" ||
						part.Header.Get("Content-Range") != fmt.Sprintf("bytes %s/%d", at, size) {
						t.Fatalf("%s: part %d is wrong: %v", what, i, part.Header)
					}
				}
				if _, err := parts.NextPart(); err != io.EOF {
					t.Errorf("%s: after the last part: %v", what, err)
				}
			}
		}
	}
}

func TestZsyncUpdatesAFile(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "zsync")
	t.Parallel()
	const changes = 60 // zsync requests 20 ranges at a time
	work, files := t.TempDir(), []string(nil)
	in := func(program string, args ...string) (string, error) {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Dir, cmd.Env = work, []string{} // no proxy
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	for name, size := range rangeFiles {
		content := seededBytes(size)
		writeFile(t, filepath.Join(work, name), string(content))
		if out, err := in("zsyncmake", "-u", name, name); err != nil {
			t.Fatalf("zsyncmake: %v: %s", err, out)
		}
		files = append(files, name, string(content), name+".zsync", string(must(os.ReadFile(filepath.Join(work, name+".zsync")))))
		for i := range changes {
			content[size/changes*i+5000]++
		}
		writeFile(t, filepath.Join(work, "old-"+name), string(content))
	}
	n := startRangeSite(t, files...)
	for name, size := range rangeFiles {
		for _, source := range rangeSources {
			updated := source + "-" + name
			out, err := in("zsync", "-i", "old-"+name, "-o", updated, "http://"+n.http+"/"+source+"/"+name+".zsync")
			got, _ := os.ReadFile(filepath.Join(work, updated))
			var used, fetched int
			fmt.Sscanf(out[max(strings.LastIndex(out, "used "), 0):], "used %d local, fetched %d", &used, &fetched)
			if err != nil || string(got) != string(seededBytes(size)) || fetched == 0 || fetched > size/4 {
				t.Errorf("%s/%s: %v, fetched %d of %d bytes\n%s", source, name, err, fetched, size, tail(out, 10))
			}
		}
	}
}
