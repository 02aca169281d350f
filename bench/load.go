package main

// load.go generates load: with wrk for HTTP/1.1, h2load for HTTP/2, and Go clients for handshakes and
// HTTP/3, which Debian's builds of those tools lack. All run closed loops over a fixed number of
// connections, because the goal is the cost per request, not the highest rate.

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quic-go/quic-go/http3"
	"golang.org/x/sync/errgroup"
)

// loadWrk runs wrk over plain HTTP, and loadWrkTLS over TLS.
func loadWrk(ctx context.Context, s *suite, target *server, spec *row, d time.Duration) (int64, error) {
	return wrk(ctx, s, "http://"+target.plainAddr, spec, d)
}

func loadWrkTLS(ctx context.Context, s *suite, target *server, spec *row, d time.Duration) (int64, error) {
	return wrk(ctx, s, "https://"+target.tlsAddr, spec, d)
}

// wrk runs wrk for about d, with a script that cycles through the row's paths.
func wrk(ctx context.Context, s *suite, base string, spec *row, d time.Duration) (int64, error) {
	var text strings.Builder
	text.WriteString("local paths = {\"" + strings.Join(spec.paths, `","`) + "\"}\n")
	if spec.postBody != "" {
		fmt.Fprintf(&text, "wrk.method, wrk.body = %q, %q\n", spec.method(), spec.postBody)
	}
	returnRequest := "return wrk.format(nil, paths[n])"
	if spec.uniqueURLs {
		returnRequest = fmt.Sprintf("return wrk.format(nil, paths[n] .. '&fresh=%d-' .. total)", time.Now().UnixNano())
	}
	fmt.Fprintf(&text, `local n, total = 0, 0
request = function()
	n, total = n %% #paths + 1, total + 1
	if total == %d then io.stderr:write("under way\n") end
	%s
end
`, 2*spec.connections, returnRequest)
	script := filepath.Join(s.dir, "wrk.lua")
	if err := os.WriteFile(script, []byte(text.String()), 0o600); err != nil {
		return 0, err
	}
	environment, err := wrkEnvironment(s.dir)
	if err != nil {
		return 0, err
	}
	// wrk's duration is in whole seconds, so interrupt it after d. It still prints its report.
	cmd := exec.CommandContext(ctx, "wrk", "-t1", "-c", strconv.Itoa(spec.connections), "-d", strconv.Itoa(int(d.Seconds())+2), "--timeout", "20s", "-s", script, base)
	cmd.Env = environment
	var out strings.Builder
	cmd.Stdout = &out
	stderr, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return 0, fmt.Errorf("wrk: %w", err)
	}
	firstLine, _ := bufio.NewReader(stderr).ReadString('\n') // the script's start signal, or an error message
	defer time.AfterFunc(d, func() { cmd.Process.Signal(os.Interrupt) }).Stop()
	if err := cmd.Wait(); err != nil {
		return 0, fmt.Errorf("wrk: %w\n%s%s", err, firstLine, &out)
	}
	return parseWrk(out.String())
}

var (
	wrkRequests = regexp.MustCompile(`(\d+) requests in `)
	wrkErrors   = regexp.MustCompile(`Socket errors: .*|Non-2xx or 3xx responses: .*`)
)

func parseWrk(out string) (int64, error) {
	if failure := wrkErrors.FindString(out); failure != "" {
		return 0, errors.New("wrk: " + failure)
	}
	return firstNumber("wrk", wrkRequests, out)
}

// loadHTTP2 runs h2load over TLS. h2load's request limit is exact but its time limit is not, so d is
// converted to a request count at the rate of the previous run.
func loadHTTP2(ctx context.Context, s *suite, target *server, spec *row, d time.Duration) (int64, error) {
	started := time.Now()
	n, err := h2load(ctx, target, spec, max(spec.minRequests(), int64(s.http2Rate[target.name+spec.name]*d.Seconds())))
	s.http2Rate[target.name+spec.name] = float64(n) / time.Since(started).Seconds()
	return n, err
}

// minRequests returns enough requests to open every connection and estimate a rate.
func (r *row) minRequests() int64 { return int64(r.connections * r.streams * 2) }

// prepareHTTP2 fills the cache over TLS (the scheme is part of the key) and measures the initial rate
// for loadHTTP2.
func prepareHTTP2(ctx context.Context, s *suite, target *server, spec *row) error {
	if err := prepareTLS(ctx, s, target, spec); err != nil {
		return err
	}
	_, err := loadHTTP2(ctx, s, target, spec, 0)
	return err
}

// prepareHTTP3 fills the cache over HTTP/3.
func prepareHTTP3(ctx context.Context, s *suite, target *server, spec *row) error {
	_, err := loadHTTP3(ctx, s, target, spec, 200*time.Millisecond)
	return err
}

func h2load(ctx context.Context, target *server, spec *row, n int64) (int64, error) {
	args := []string{"-n", strconv.FormatInt(n, 10), "-c", strconv.Itoa(spec.connections), "-m", strconv.Itoa(spec.streams), "-t1"}
	for _, path := range spec.paths {
		args = append(args, "https://"+target.tlsAddr+path)
	}
	out, err := exec.CommandContext(ctx, "h2load", args...).CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("h2load: %w\n%s", err, out)
	}
	return parseH2load(string(out))
}

var (
	h2loadRequests = regexp.MustCompile(`requests: .* (\d+) succeeded, 0 failed, 0 errored, 0 timeout`)
	h2loadOnly2xx  = regexp.MustCompile(`status codes: \d+ 2xx, 0 3xx, 0 4xx, 0 5xx`)
)

func parseH2load(out string) (int64, error) {
	if !h2loadOnly2xx.MatchString(out) {
		return 0, fmt.Errorf("h2load: not every answer was a good one:\n%s", out)
	}
	return firstNumber("h2load", h2loadRequests, out)
}

func firstNumber(program string, pattern *regexp.Regexp, out string) (int64, error) {
	m := pattern.FindStringSubmatch(out)
	if m == nil {
		return 0, fmt.Errorf("%s says nothing of %s:\n%s", program, pattern, out)
	}
	return strconv.ParseInt(m[1], 10, 64)
}

// loadHTTP3 sends requests back to back on every stream of the row's connections.
func loadHTTP3(ctx context.Context, _ *suite, target *server, spec *row, d time.Duration) (int64, error) {
	stop := time.Now().Add(d)
	var loops loopGroup
	for range spec.connections {
		transport := newHTTP3()
		defer transport.Close()
		for stream := range spec.streams {
			loops.run(func() (int64, error) { return loopHTTP3(ctx, transport, target, spec, stream, stop) })
		}
	}
	return loops.wait()
}

// loopGroup runs request loops concurrently and sums their request counts.
type loopGroup struct {
	wg    sync.WaitGroup
	mu    sync.Mutex
	total int64
	err   error // the first error
}

func (l *loopGroup) run(loop func() (int64, error)) {
	l.wg.Go(func() {
		n, err := loop()
		l.mu.Lock()
		defer l.mu.Unlock()
		l.total += n
		if l.err == nil {
			l.err = err
		}
	})
}

func (l *loopGroup) wait() (int64, error) {
	l.wg.Wait()
	return l.total, l.err
}

func newHTTP3() *http3.Transport {
	return &http3.Transport{TLSClientConfig: newClientTLS(), DisableCompression: true}
}

func loopHTTP3(ctx context.Context, transport *http3.Transport, target *server, spec *row, first int, stop time.Time) (n int64, err error) {
	buf := make([]byte, 64<<10)
	for i := first; time.Now().Before(stop); i++ {
		size, err := fetchWith(ctx, transport, "https://"+target.udpAddr+spec.paths[i%len(spec.paths)], buf)
		if err == nil && size != spec.bodyBytes {
			err = fmt.Errorf("%d bytes instead of %d", size, spec.bodyBytes)
		}
		if err != nil {
			return n, fmt.Errorf("HTTP/3 to %s: %w", target.name, err)
		}
		n++
	}
	return n, nil
}

// loadHandshakes opens a new TLS connection for each request.
func loadHandshakes(ctx context.Context, s *suite, target *server, spec *row, d time.Duration) (int64, error) {
	stop := time.Now().Add(d)
	var loops loopGroup
	for range spec.connections {
		loops.run(func() (n int64, err error) {
			config := newClientTLS("http/1.1")
			if !spec.postQuantum {
				config.CurvePreferences = []tls.CurveID{tls.X25519}
			}
			if spec.resumeTLS {
				config.ClientSessionCache = tls.NewLRUClientSessionCache(4)
			}
			for time.Now().Before(stop) {
				if err := requestOnNewConn(ctx, target, config, spec, spec.resumeTLS && n > 0); err != nil {
					return n, err
				}
				n++
			}
			return n, nil
		})
	}
	return loops.wait()
}

// requestOnNewConn connects, sends one request, reads the whole response and closes the connection. It
// fails unless the handshake's resumption status equals resumed.
func requestOnNewConn(ctx context.Context, target *server, config *tls.Config, spec *row, resumed bool) error {
	dialer := tls.Dialer{Config: config}
	conn, err := dialer.DialContext(ctx, "tcp", target.tlsAddr)
	if err != nil {
		return err
	}
	defer conn.Close()
	if state := conn.(*tls.Conn).ConnectionState(); state.DidResume != resumed {
		return fmt.Errorf("%s: a resumed handshake is %v, not %v", target.name, state.DidResume, resumed)
	}
	if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n", spec.paths[0], target.tlsAddr); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if n, err := io.Copy(io.Discard, resp.Body); err != nil || n != spec.bodyBytes {
		return fmt.Errorf("%s: %d bytes instead of %d: %w", target.name, n, spec.bodyBytes, err)
	}
	return nil
}

func fetchWith(ctx context.Context, transport http.RoundTripper, url string, buf []byte) (int64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return 0, errors.New(resp.Status)
	}
	return io.CopyBuffer(struct{ io.Writer }{io.Discard}, resp.Body, buf)
}

func tryHTTP3(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	transport := newHTTP3()
	defer transport.Close()
	_, err := fetchWith(ctx, transport, url, make([]byte, 4096))
	return err
}

// preparePlainHTTP and prepareTLS request each URL several times, so that the measured requests are
// hits. They also check that the bodies match the origin's.
func preparePlainHTTP(ctx context.Context, s *suite, target *server, spec *row) error {
	return fillCache(ctx, s, target, "http://"+target.plainAddr, spec, 4)
}

func prepareTLS(ctx context.Context, s *suite, target *server, spec *row) error {
	return fillCache(ctx, s, target, "https://"+target.tlsAddr, spec, 4)
}

// prepareDisk requests each URL three times, so that the disk tier admits it.
func prepareDisk(ctx context.Context, s *suite, target *server, spec *row) error {
	return fillCache(ctx, s, target, "http://"+target.plainAddr, spec, 3)
}

// prepareMiss checks that a server stores the responses: it must report a hit, or an Age of at least 2
// seconds.
func prepareMiss(ctx context.Context, _ *suite, target *server, spec *row) error {
	return target.await(ctx, func() error {
		resp, err := client.Get("http://" + target.plainAddr + spec.paths[0])
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		_, err = io.Copy(io.Discard, resp.Body)
		if age, _ := strconv.Atoi(resp.Header.Get("Age")); age < 2 && !strings.Contains(strings.ToLower(resp.Header.Get("Cache-Status")), "hit") {
			return errors.New("the answer is not stored")
		}
		return err
	})
}

func prepareNothing(context.Context, *suite, *server, *row) error { return nil }

func fillCache(ctx context.Context, s *suite, target *server, base string, spec *row, times int) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(8)
	seen := map[string]bool{}
	for _, path := range spec.paths {
		if !seen[path] {
			seen[path] = true
			group.Go(func() error { return fillPath(ctx, s, target, base, path, times) })
		}
	}
	return group.Wait()
}

func fillPath(ctx context.Context, s *suite, target *server, base, path string, times int) error {
	want, _, err := httpGet(ctx, s.originURL+path)
	if err != nil {
		return err
	}
	for n := range times {
		got, status, err := httpGet(ctx, base+path)
		if err != nil {
			return err
		}
		if !bytes.Equal(got, want) && target != s.netHTTPServer {
			return fmt.Errorf("%s: %s: not the origin's bytes", target.name, path)
		}
		if n > 1 && strings.Contains(strings.ToLower(status), "hit") {
			break
		}
	}
	return nil
}

var client = &http.Client{Transport: &http.Transport{TLSClientConfig: newClientTLS(), DisableCompression: true, MaxIdleConnsPerHost: 16}, Timeout: time.Minute}

func httpGet(ctx context.Context, url string) (text []byte, cacheStatus string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, "", err
	}
	return send(req)
}

func send(req *http.Request) (text []byte, cacheStatus string, err error) {
	resp, err := client.Do(req)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	text, err = io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%s: %s", req.URL, resp.Status)
	}
	return text, resp.Header.Get("Cache-Status"), err
}
