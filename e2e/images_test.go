package e2e

// Images with real workers. Package cache tests which request gets which copy, and cache/images/worker the pixels.

import (
	"crypto/rand"
	"debug/elf"
	"fmt"
	"image/jpeg"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"edgecdn/cache/images/imagestest"
	"edgecdn/internal/picture"
	"edgecdn/internal/testlevel"
)

const acceptsWebP = "image/avif,image/webp,image/apng,image/*,*/*;q=0.8"

func photo(seed uint64) string { return string(picture.JPEG(picture.Landscape(480, 360, seed))) }

// imagesOfGuide returns the guide's settings for a host.
func imagesOfGuide(t *testing.T) string {
	_, settings, _ := strings.Cut(readText(t, "../docs/guides/images.md"), "    cache:\n")
	settings, _, _ = strings.Cut(settings, "```")
	return "    cache:\n" + settings
}

// startImageNode starts a node with a disk, whose only host serves dir with the guide's settings and more.
func startImageNode(t *testing.T, dir, more string) (n *node, configFile string) {
	n = newNode(t)
	return n, n.startWithImages(t, dir, more)
}

// startWithImages is startImageNode for an existing node.
func (n *node) startWithImages(t *testing.T, dir, more string) (configFile string) {
	files := http.FileServer(http.Dir(dir))
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		files.ServeHTTP(w, r)
	}))
	t.Cleanup(origin.Close)
	n.convertsImages = true
	configFile = n.configure(t, publishedConfig+fmt.Sprintf(`store: {disk: [{path: "{data}/cache", bytes: 64MiB}]}
origins: {web: {url: %q}, files: {directory: %q}}
hosts:
  - names: ["*"]
    origin: web
`, origin.URL, dir)+imagesOfGuide(t)+more)
	n.start(t)
	return configFile
}

// awaitWebP requests an image until it is WebP.
func (c *client) awaitWebP(t *testing.T, target string, fields ...string) (a fullResponse) {
	t.Helper()
	eventuallyWithin(t, 4*waitTimeout, target+" is converted", func() bool {
		a = c.get(t, target, append(fields, "Accept", acceptsWebP)...)
		return a.Header.Get("Content-Type") == "image/webp"
	})
	if !strings.HasPrefix(a.body, "RIFF") || a.Header.Get("Vary") == "" {
		t.Errorf("%s: got %.12q with %v, want a WebP file with Vary", target, a.body, a.Header)
	}
	return a
}

// getImageOf requests an image of a host once, as a page does.
func (c *client) getImageOf(t *testing.T, host, target string) fullResponse {
	req := c.request(t, "GET", target, nil)
	req.Host = host
	req.Header.Set("Accept", acceptsWebP)
	return c.do(t, req)
}

func TestImagesAreConverted(t *testing.T) {
	t.Parallel()
	original := photo(1)
	files := []string{"a.jpg", original, "dir/a.jpg", original, "locked/a.jpg", original, "signed/a.jpg", original}
	files = append(files, "keyed/a.jpg", original)
	for _, f := range imagestest.UnfitFiles() {
		files = append(files, f.Name, string(f.File))
	}
	n, _ := startImageNode(t, siteDir(t, files...), `    routes:
      - {path: /dir/*, origin: files}
      - {path: /site/*, origin: published}
      - {path: /keyed/*, cache: {key: {headers: [Accept]}}}
      - {path: /locked/*, access: {users: {`+userEntry("ann", "secret")+`}}}
      - {path: /signed/*, access: {signed: {secrets: [a-secret-for-this-test]}}}
`)
	c := newClient(t, n, "h1")
	if first := c.get(t, "/a.jpg?w=300", "Accept", acceptsWebP); first.body != original {
		t.Errorf("the first visitor got %.12q, want the original", first.body)
	}
	small := c.awaitWebP(t, "/a.jpg?w=320").body
	for _, protocol := range []string{"h2", "h3"} {
		if newClient(t, n, protocol).awaitWebP(t, "/a.jpg?width=320").body != small {
			t.Error(protocol, "gets another copy")
		}
	}
	eventually(t, "a client without WebP gets a narrow JPEG", func() bool {
		config, err := jpeg.DecodeConfig(strings.NewReader(c.get(t, "/a.jpg?w=320").body))
		return err == nil && config.Width == 320
	})
	wantAll(t, n.runScript(t, 0, "edge explain '"+c.baseURL+"/a.jpg?w=320'"), `image +WebP, 320 wide: \S+B of \S+KiB`)
	c.awaitWebP(t, "/dir/a.jpg?w=320")
	// Both commands must send a browser's Accept, or they would use different keys.
	both := fmt.Sprintf("edge preload '%s/keyed/a.jpg?w=320' && edge explain '%[1]s/keyed/a.jpg?w=320'", c.baseURL)
	wantAll(t, n.runScript(t, 0, both), `image +WebP, 320 wide: \S+B of \S+KiB`)

	c.awaitWebP(t, "/locked/a.jpg?w=320", "Authorization", basicCredentials("ann", "secret"))
	link := "/signed/a.jpg?w=320&expires=" + futureExpiry
	link += "&sig=" + linkSignature("a-secret-for-this-test", futureExpiry+" 127.0.0.1/signed/a.jpg?w=320")
	c.awaitWebP(t, link)
	for target, want := range map[string]int{"/locked/a.jpg?w=320": 401, strings.Replace(link, "320", "300", 1): 403} {
		if got := c.get(t, target, "Accept", acceptsWebP).StatusCode; got != want {
			t.Errorf("%s: got %d, want %d", target, got, want)
		}
	}

	n.publish(t, 0, siteDir(t, "site/a.jpg", original, "index.html", "one"))
	if c.getImageOf(t, "www.example.com", "/site/a.jpg?w=320").body != small {
		t.Error("the first visitor of a published image has not got its copy")
	}
	printed := n.publish(t, 0, siteDir(t, "site/a.jpg", original, "site/b.jpg", photo(2)))
	wantAll(t, printed, `IMAGE COPIES\n.* 1 of 1 .* 5 of 5\n`)
	if c.getImageOf(t, "www.example.com", "/site/a.jpg?w=320").body != small {
		t.Error("the copy of a published image has not outlasted a publish")
	}

	for _, f := range imagestest.UnfitFiles() {
		url := c.baseURL + "/" + f.Name + "?w=320"
		wantAll(t, n.runScript(t, 0, fmt.Sprintf("edge preload '%s' && edge explain '%[1]s'", url)), f.Why.Error())
		if c.get(t, "/"+f.Name+"?w=320", "Accept", acceptsWebP).body != string(f.File) {
			t.Error(f.Name, "was changed")
		}
	}
	const widthsOfGuide = 4
	awaitMetric(t, n, float64(widthsOfGuide*len(imagestest.UnfitFiles())), "edge_images_total", "result", "unfit")

	if metricSum(t, n, "edge_images_cpu_seconds_total") == 0 {
		t.Error("the worker's CPU time was not counted")
	}
	checkWorkerHasNoFiles(t, n, n.cmd.Process.Pid)
}

// checkWorkerHasNoFiles checks that the worker of one of n's processes has inherited no socket and no data.
func checkWorkerHasNoFiles(t *testing.T, n *node, process int) {
	t.Helper()
	workers := imagestest.Workers(process)
	if len(workers) == 0 {
		t.Fatal("want a worker, got none")
	}
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", workers[0]))
	for _, name := range descriptors {
		if file, _ := os.Readlink(name); strings.HasPrefix(file, "socket:") || strings.HasPrefix(file, n.dataDir) {
			t.Error("the worker has the node's", file)
		}
	}
}

// The encoder's module would make the program dynamic, and load the system's libwebp.so.
func TestProgramIsStatic(t *testing.T) {
	if os.Getenv("EDGE_BIN") != "" {
		t.Skip("SKIPPED: EDGE_BIN may have been built with cgo")
	}
	program := must(elf.Open(filepath.Join(binDir, "edge")))
	defer program.Close()
	if program.Section(".interp") != nil {
		t.Error("edge needs a dynamic linker, want a static program")
	}
}

// Where a C compiler is installed, a plain go build links with cgo.
func TestPlainBuildConverts(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "gcc")
	n := newNode(t)
	n.program = filepath.Join(t.TempDir(), "edge")
	compiler := exec.Command("go", "build", "-C", "..", "-o", n.program, "./cmd/edge")
	compiler.Env = compilerEnv("CGO_ENABLED=1")
	if out, err := compiler.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	n.startWithImages(t, siteDir(t, "a.jpg", photo(1)), "")
	newClient(t, n, "h1").awaitWebP(t, "/a.jpg?w=320")
	for _, process := range append(imagestest.Workers(n.cmd.Process.Pid), n.cmd.Process.Pid) {
		if mapped := readText(t, fmt.Sprintf("/proc/%d/maps", process)); strings.Contains(mapped, "libwebp") {
			t.Errorf("process %d has loaded libwebp, want only the encoder in Go:\n%s", process, mapped)
		}
	}
}

func TestRestartDuringAConversion(t *testing.T) {
	t.Parallel()
	n, _ := startImageNode(t, siteDir(t, "a.jpg", photo(1), "b.jpg", photo(2)), "")
	c := newClient(t, n, "h1")
	c.awaitWebP(t, "/a.jpg?w=320")
	worker := imagestest.Workers(n.cmd.Process.Pid)[0]
	noError(t, syscall.Kill(worker, syscall.SIGSTOP))
	if c.get(t, "/b.jpg?w=320", "Accept", acceptsWebP).body != photo(2) {
		t.Error("with a stopped worker, want the original")
	}
	t.Cleanup(n.killAll)
	successor := n.restart(t)
	c.CloseIdleConnections()
	eventually(t, "the old process and its worker have ended", func() bool {
		return len(n.runningPIDs()) == 1 && syscall.Kill(worker, 0) != nil
	})
	c.awaitWebP(t, "/b.jpg?w=320")
	checkWorkerHasNoFiles(t, n, successor)
}

// Nodes exchange only originals, whichever copy the visitor has asked for.
func TestImagesBehindAShield(t *testing.T) {
	t.Parallel()
	var version, fetches atomic.Uint64
	photos := []string{photo(1), photo(2)}
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		if r.URL.Path == "/a.jpg" {
			fetches.Add(1)
			io.WriteString(w, photos[version.Load()])
		}
	}))
	t.Cleanup(origin.Close)
	var nodes []*clusterNode
	for _, name := range []string{"ams", "fra"} {
		n := &clusterNode{node: newNode(t), name: name, listen: freeAddress(t), client: http.DefaultClient}
		n.tokens = []string{rand.Text()}
		nodes = append(nodes, n)
	}
	configureCluster(t, nodes, origin.URL)
	for _, n := range nodes {
		n.editConfig(t, "preset: local", "preset: wan\n  share_timeout: 20s\n  site: "+n.name,
			"{url:", "{shield: fra, url:",
			"origin: o}", "origin: o, cache: {images: {formats: [webp], widths: [320]}}}")
		n.convertsImages = true
		n.start(t)
	}
	ams, fra := nodes[0], nodes[1]
	get := func(n *clusterNode, target, accept string) fullResponse {
		c := &client{Client: n.client, name: "h1", baseURL: "http://" + n.http}
		req := c.request(t, "GET", target, nil)
		req.Host = "a.test"
		req.Header.Set("Accept", accept)
		return c.do(t, req)
	}
	eventuallyWithin(t, 4*waitTimeout, "ams fetches from the shield", func() bool {
		hops := get(ams, "/"+rand.Text(), "*/*").Header.Values("Cache-Status")
		return strings.Contains(strings.Join(hops, ", "), "detail=peer")
	})
	for i, original := range photos {
		for _, n := range []*clusterNode{fra, ams} {
			if got := get(n, "/a.jpg?w=320", acceptsWebP).body; got != original {
				t.Fatalf("version %d: a node's first visitor got %.12q, want that original", i, got)
			}
			eventuallyWithin(t, 4*waitTimeout, "the node has made its copy", func() bool {
				return strings.HasPrefix(get(n, "/a.jpg?w=320", acceptsWebP).body, "RIFF")
			})
			if got := get(n, "/a.jpg", "*/*").body; got != original {
				t.Errorf("version %d: a client without WebP got %.12q, want that original", i, got)
			}
		}
		if got := fetches.Swap(0); got != 1 {
			t.Errorf("version %d was fetched %d times, want once", i, got)
		}
		version.Store(1)
		if _, complete := ams.purgeAndWait(t, purgeBodyFor("/a.jpg?w=100"), "30s"); !complete {
			t.Fatal("the purge has not reached all nodes")
		}
	}
}

func TestPreviousReleaseReadsCacheWithImages(t *testing.T) {
	previous := previousEdge(t)
	t.Parallel()
	n, file := startImageNode(t, siteDir(t, "a.jpg", photo(1), "cut.jpg", photo(1)[:5000]), "")
	c := newClient(t, n, "h1")
	n.runScript(t, 0, fmt.Sprintf("edge preload '%s/a.jpg?w=320' %[1]s/cut.jpg", c.baseURL))
	n.signal(t, syscall.SIGTERM)
	n.wait(t)
	withoutImages, _, _ := strings.Cut(readText(t, file), "      images:")
	writeFile(t, file, withoutImages)
	n.program = previous
	n.start(t)
	c.CloseIdleConnections()
	for target, want := range map[string]string{"/a.jpg": photo(1), "/cut.jpg": photo(1)[:5000]} {
		a := c.get(t, target, "Accept", acceptsWebP)
		a.want(t, 200, ".*hit.*")
		if a.body != want || a.Header.Get("Content-Type") != "image/jpeg" {
			t.Errorf("%s: got %.12q with %v, want the original", target, a.body, a.Header)
		}
	}
}

// The shipped unit allows conversions, and the filter with which a worker confines itself.
func TestImagesUnderSystemd(t *testing.T) {
	full(t)
	t.Parallel()
	requireProgram(t, "curl")
	m := &manual{machine: boot(t, newLAN(t).addMachine(t, "10.0.0.5/8"))}
	mustRun(t, "cp", filepath.Join(binDir, "edge"), m.machine.path("/usr/local/bin/edge"))
	const host = `data: /var/lib/edge
server: {http: [":80"], limits: {drain_delay: 0s}}
origins: {files: {directory: /srv/photos}}
hosts:
  - names: ["*"]
    origin: files
`
	for name, text := range map[string]string{
		"/etc/systemd/system/edge.service": readText(t, "../deploy/systemd/edge.service"),
		"/usr/lib/sysusers.d/edge.conf":    readText(t, "../deploy/systemd/edge.sysusers"),
		"/etc/edge/edge.yaml":              host + imagesOfGuide(t),
		"/srv/photos/a.jpg":                photo(1),
	} {
		m.writeFile(t, name, text)
	}
	m.run(t, "/", "systemd-sysusers; systemctl daemon-reload; systemctl start edge")
	awaitWebP := func(width int) {
		t.Helper()
		const hurry = "xargs -n 1 chrt -a -o -p 0 </sys/fs/cgroup/system.slice/edge.service/cgroup.procs || true; "
		script := fmt.Sprintf("curl -s -o /dev/null -D - -H 'Accept: image/webp' 'http://10.0.0.5/a.jpg?w=%d'", width)
		eventuallyWithin(t, 2*time.Minute, "the image is converted", func() bool {
			return strings.Contains(m.run(t, "/", hurry+script), "image/webp")
		})
	}
	awaitWebP(320)
	if log := m.run(t, "/", "journalctl -u edge"); strings.Contains(log, "seccomp") {
		t.Errorf("want a confined worker:\n%s", log)
	}
	m.run(t, "/usr/local/bin", "cp edge new; mv new edge; edge restart")
	awaitWebP(640)
	wantAll(t, m.run(t, "/", "systemctl stop edge; systemctl show -p Result,OOMPolicy edge"), "Result=success", "=continue")
}
