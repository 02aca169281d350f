package main

// visits_browser.go has the sample page of the visits topic, and loads it in Chromium.

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"image"
	"image/png"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/miekg/dns"

	"edgecdn/bench/link"
)

const (
	samplePagePath = "/page.html"
	// samplePageScript runs after the blocking files. It reports the files that arrived, their protocols, and both times.
	samplePageScript = `<script>const ready = performance.now();
onload = () => {
  const files = performance.getEntries().filter(e => e.responseStatus == 200 && e.encodedBodySize > 0), start = files[0].connectStart;
  console.log(['RESULT', files.length, [...new Set(files.map(e => e.nextHopProtocol))], ready - start, performance.now() - start].join(' '));
}</script>`
	// startPage gives Chromium time to finish starting.
	startPage = `<script>setTimeout(() => location = 'https://` + siteName + samplePagePath + `', 1500)</script>`
)

// pageImage is an image of a sample page.
type pageImage struct {
	suffix, query string
	file          []byte
}

// noiseImages returns 30 images that cannot be compressed.
func noiseImages() (all []pageImage) {
	random := rand.NewChaCha8([32]byte{1})
	for i := range 30 {
		m := image.NewGray(image.Rect(0, 0, 500, 2*[]int{10, 20, 40, 80, 150}[i%5]))
		random.Read(m.Pix)
		var file bytes.Buffer
		_ = png.Encode(&file, m) // a buffer never fails
		all = append(all, pageImage{suffix: ".png", file: file.Bytes()})
	}
	return all
}

// writeSamplePage writes a page with 2 style sheets, 4 scripts and the images to dir. The first six are
// incompressible, so that all servers send the same bytes.
func writeSamplePage(dir string, images []pageImage) (assets []string, size int, err error) {
	random, page := rand.NewChaCha8([32]byte{}), "<!doctype html><meta charset=latin1><link rel=icon href=data:,>"
	noise := func(kB int) []byte {
		b := make([]byte, kB*1000)
		random.Read(b)
		return bytes.ReplaceAll(b, []byte("*/"), []byte("+/"))
	}
	err = errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(dir+"/1kB", noise(1), 0o600))
	add := func(tag, suffix, query string, content []byte) {
		path := fmt.Sprint("/", len(assets), suffix)
		assets, size, page = append(assets, path+query), size+len(content), page+fmt.Sprintf(tag, path+query)
		err = errors.Join(err, os.WriteFile(dir+path, content, 0o600))
	}
	for range 2 {
		add("<link rel=stylesheet href=%s>", ".css", "", fmt.Appendf(nil, "/*%s*/", noise(30)))
	}
	for range 4 {
		add("<script src=%s></script>", ".js", "", fmt.Appendf(nil, "/*%s*/", noise(80)))
	}
	page += samplePageScript + "<body>"
	for _, m := range images {
		add("<img src=%s width=250 height=100>", m.suffix, m.query, m.file)
	}
	return assets, size + len(page), errors.Join(err, os.WriteFile(dir+samplePagePath, []byte(page), 0o600))
}

// serveSiteName is the resolver of the near host until ctx ends. It knows only the site, which has an HTTPS record if
// it uses HTTP/3.
func serveSiteName(ctx context.Context, w *site) error {
	records := map[uint16]string{dns.TypeA: "A " + link.FarAddress}
	if w.protocol == 3 {
		records[dns.TypeHTTPS] = "HTTPS 1 . alpn=h3,h2"
	}
	answer := func(out dns.ResponseWriter, query *dns.Msg) {
		reply, q := new(dns.Msg).SetReply(query), query.Question[0]
		if text, ok := records[q.Qtype]; ok && q.Name == dnsName {
			record, _ := dns.NewRR(dnsName + " 60 " + text) // the text is valid
			reply.Answer = []dns.RR{record}
		}
		_ = out.WriteMsg(reply)
	}
	return w.link.Near.Do(func() error {
		socket, err := net.ListenPacket("udp4", "127.0.0.1:53")
		if err == nil {
			context.AfterFunc(ctx, func() { socket.Close() })
			go dns.ActivateAndServe(nil, socket, dns.HandlerFunc(answer))
		}
		return err
	})
}

// browser starts Chromium with a new profile for each visit.
type browser struct {
	dir  string
	args []string // of unshare(1)
}

func (s *suite) newBrowser() (*browser, error) {
	program, err := s.findProgram("chromium", "--version")
	if err != nil {
		return nil, err
	}
	cert, err := tls.LoadX509KeyPair(s.dir+"/cert.pem", s.dir+"/key.pem")
	if err != nil {
		return nil, err
	}
	key := sha256.Sum256(cert.Leaf.RawSubjectPublicKeyInfo)
	// Chromium gets namespaces of its own, so that only it uses the resolver, and all its processes end with it.
	// A link needs root, and as root Chromium needs --no-sandbox.
	return &browser{s.dir, []string{
		"--pid", "--kill-child", "--mount-proc", "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`, s.dir + "/resolv.conf",
		"nice", program, "--headless", "--no-sandbox", "--disable-gpu", "--no-first-run", "--no-proxy-server", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--enable-logging=stderr",
		"--origin-to-force-quic-on=" + siteName + ":1", // an unused port: this only lets QUIC accept a private CA for the host
		"--ignore-certificate-errors-spki-list=" + base64.StdEncoding.EncodeToString(key[:]),
	}}, errors.Join(os.WriteFile(s.dir+"/resolv.conf", []byte("nameserver 127.0.0.1\n"), 0o644), os.WriteFile(s.dir+"/start.html", []byte(startPage), 0o644))
}

// command returns the command that starts Chromium with a new profile, and with further arguments.
func (b *browser) command(ctx context.Context, args ...string) (*exec.Cmd, error) {
	profile, err := os.MkdirTemp(b.dir, "chromium-")
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, "unshare", slices.Concat(b.args, []string{"--user-data-dir=" + profile}, args)...)
	cmd.Env = append(os.Environ(), "TMPDIR="+b.dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	const preloading = `{"net": {"network_prediction_options": 0}}` // on, as in Chrome; Debian turns it off
	return cmd, errors.Join(os.Mkdir(profile+"/Default", 0o700), os.WriteFile(profile+"/Default/Preferences", []byte(preloading), 0o600))
}

// load returns the milliseconds until the site's page is ready, and until it is loaded.
func (b *browser) load(ctx context.Context, w *site) ([]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cmd, err := b.command(ctx, "file://"+b.dir+"/start.html")
	if err != nil {
		return nil, err
	}
	log, err := cmd.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := w.link.Near.Do(cmd.Start); err != nil {
		return nil, err
	}
	defer cmd.Wait()
	defer cancel()
	return readPageTimes(log, 1+len(w.assets), w.protocol)
}

// readPageTimes finds the report of samplePageScript in Chromium's log. It fails unless all files came over the
// given major version of HTTP.
func readPageTimes(log io.Reader, files, protocol int) ([]float64, error) {
	last := ""
	for lines := bufio.NewScanner(log); lines.Scan(); last = lines.Text() {
		if _, report, ok := strings.Cut(lines.Text(), `"RESULT `); ok {
			var ready, loaded float64
			if _, err := fmt.Sscanf(report, fmt.Sprintf("%d h%d %%f %%f", files, protocol), &ready, &loaded); err != nil {
				return nil, fmt.Errorf("the page reports %q, want %d files over h%d", report, files, protocol)
			}
			return []float64{ready, loaded}, nil
		}
	}
	return nil, fmt.Errorf("the page did not load; Chromium's log ends with %q", last)
}
