package e2e

// These tests check the output of make release. They build only amd64; tools/image tests an archive
// with two architectures.

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"edgecdn/internal/testlevel"
)

// releaseVersion is the version for which builtPackages builds a complete release.
const releaseVersion = "v1.2.3"

// releaseEnv sets a fixed build time, because a copy of the source has no commit to take it from.
func releaseEnv() []string {
	return compilerEnv("ARCHES=amd64", "SOURCE_DATE_EPOCH=1700000000")
}

// A release built in another directory, with other file times and modes, is byte-identical.
func TestReproducible(t *testing.T) {
	testlevel.RequireRelease(t)
	first, source := builtPackages(t, releaseVersion), copyOfSource(t)
	writeFile(t, filepath.Join(source, "deploy", "admin.token"), "not tracked, so not released")
	cmd := exec.Command("sh", "-ec", `git init -q; git add -f . ':!deploy/admin.token'; chmod -R go= .; umask 077; make release VERSION=`+releaseVersion)
	cmd.Dir, cmd.Env = source, releaseEnv()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("make release: %v\n%s", err, out)
	}
	if diff := cmp.Diff(readText(t, first+"/SHA256SUMS"), readText(t, source+"/dist/edge-v1.2.3/SHA256SUMS")); diff != "" {
		t.Errorf("two releases differ:\n%s", diff)
	}
	wantAll(t, mustRun(t, "sh", "-ec", `cd "$0"; sha256sum -c SHA256SUMS`, first),
		`amd64\.tar\.gz: OK`, `\.deb: OK`, `\.rpm: OK`, `\.oci\.tar: OK`, `components\.txt: OK`)
	wantAll(t, readText(t, first+"/edge-v1.2.3-components.txt"), `^amd64/edge: go1\.`, `dep\tgithub.com/quic-go/quic-go\tv`, `ca-certificates.crt: sha256 \w{64}`)
	mustRun(t, "bash", "-ec", `cd "$0"; cmp <(tar -xzOf *.tar.gz edge-v1.2.3/edge) <(dpkg-deb --fsys-tarfile *.deb | tar -xO ./usr/bin/edge)`, first)
}

// testReleasedImage compares the release's image with the images from testImages, which must run first,
// and then runs it.
func (d *docker) testReleasedImage(t *testing.T) {
	const released = "edge:" + releaseVersion
	release := builtPackages(t, releaseVersion)
	d.run(t, "docker", "load", "-i", release+"/edge-v1.2.3.oci.tar")
	if diff := cmp.Diff(d.imageConfig(t, "edge", "dev"), d.imageConfig(t, released, releaseVersion)); diff != "" {
		t.Errorf("configuration (-Dockerfile +release):\n%s", diff)
	}
	files := d.imageFiles(t, released)
	for _, built := range []string{"edge", "edge:arm64"} { // one image from each builder
		if diff := cmp.Diff(d.imageFiles(t, built), files); diff != "" {
			t.Errorf("files (-%s +release):\n%s", built, diff)
		}
	}

	id := d.run(t, "docker", "run", "-d", "--read-only", "--user", "12345:0", "-p", "127.0.0.1::8081", "-p", "127.0.0.1::8443",
		"-e", "EDGE_ORIGIN=http://127.0.0.1:9", "-e", "EDGE_ADMIN_LISTEN=:8081", "-e", "EDGE_ALT_SVC_PORT=443", released)
	t.Cleanup(func() { d.run(t, "docker", "rm", "-fv", id) })
	admin := d.run(t, "docker", "port", id, "8081")
	eventually(t, "the published admin port says ready", func() bool {
		resp, err := http.Get("http://" + admin + "/readyz")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
	wantAll(t, d.run(t, "docker", "exec", id, "/edge", "status"), `version +v1\.2\.3`, `/data/cache`)
	wantAll(t, mustRun(t, "curl", "-ksi", "https://"+d.run(t, "docker", "port", id, "8443")+"/"), `(?i)alt-svc: h3=":443"`)
}

// imageConfig returns an image's configuration without its version and the builder's own fields.
func (d *docker) imageConfig(t *testing.T, image, version string) (config map[string]any) {
	text := d.run(t, "docker", "image", "inspect", "-f", "{{json .Config}}", image)
	noError(t, json.Unmarshal([]byte(strings.Replace(text, `.version":"`+version+`"`, `.version":""`, 1)), &config))
	delete(config, "Image")
	delete(config, "ArgsEscaped")
	return config
}

// imageFiles returns the mode, owner and hash of each file in an image. It omits the hash of the edge
// binary, which depends on version and architecture.
func (d *docker) imageFiles(t *testing.T, image string) map[string]string {
	id, archive := d.run(t, "docker", "create", image), filepath.Join(t.TempDir(), "files.tar")
	d.run(t, "docker", "export", "-o", archive, id)
	d.run(t, "docker", "rm", "-v", id)
	f := must(os.Open(archive))
	defer f.Close()
	files := map[string]string{}
	for r := tar.NewReader(f); ; {
		h, err := r.Next()
		if err == io.EOF {
			return files
		}
		noError(t, err)
		files[h.Name] = fmt.Sprintf("%v %d:%d", h.FileInfo().Mode(), h.Uid, h.Gid)
		if h.Name != "edge" {
			files[h.Name] += fmt.Sprintf(" %x", sha256.Sum256(must(io.ReadAll(r))))
		}
	}
}
