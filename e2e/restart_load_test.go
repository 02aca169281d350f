package e2e

// This file has the helpers for the restart tests: a node's processes, steady clients and long
// transfers.

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"edgecdn/cmd/origin/script"
)

// runningPIDs returns the PIDs of a node's running processes. It finds them by their arguments, which
// contain a path that is unique to the test.
func (n *node) runningPIDs() (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		var pid int
		command, _ := os.ReadFile(file) // it may have exited
		if _, err := fmt.Sscanf(file, "/proc/%d/", &pid); err == nil && strings.HasSuffix(string(command), "\x00"+strings.Join(n.args, "\x00")+"\x00") {
			pids = append(pids, pid)
		}
	}
	return pids
}

// killAll kills the node, including the processes started by restarts.
func (n *node) killAll() {
	for n.running() { // until no process has its output open
		for _, pid := range n.runningPIDs() {
			syscall.Kill(pid, syscall.SIGKILL)
		}
		select {
		case <-n.exited:
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// restart runs edge restart and returns the PID of the new process. The test must clean up with
// killAll.
func (n *node) restart(t *testing.T) (pid int) {
	t.Helper()
	out := edge(t, "restart", "--data", n.dataDir)
	if _, err := fmt.Sscanf(out, "restarted: process %d", &pid); err != nil {
		t.Fatalf("edge restart: %s", out)
	}
	return pid
}

// startRestartable is like startConfigured, but starts the node through a symbolic link, so that
// install can replace its binary.
func startRestartable(t *testing.T, text string) (n *node, file string) {
	t.Helper()
	n = newNode(t)
	dir := t.TempDir()
	n.program, file = filepath.Join(dir, "edge"), filepath.Join(dir, "edge.yaml")
	n.install(t, filepath.Join(binDir, "edge"))
	writeFile(t, file, n.expandPlaceholders(text))
	n.args = []string{"serve", "--config", file}
	n.start(t)
	t.Cleanup(n.killAll)
	return n, file
}

func (n *node) install(t *testing.T, program string) {
	t.Helper()
	noError(t, errors.Join(os.Symlink(program, n.program+".new"), os.Rename(n.program+".new", n.program)))
}

// startSteadyClients calls each client once per interval until stop is called. stop reports failures,
// logs each client's longest wait and returns the longest of all.
func startSteadyClients(t *testing.T, interval time.Duration, clients map[string]func() error) (stop func() time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	var running, begun sync.WaitGroup
	var mu sync.Mutex
	var lines []string
	var longest time.Duration
	for name, request := range clients {
		begun.Add(1)
		running.Go(func() {
			var requests int
			var failures []error
			var wait time.Duration
			for tick := time.Tick(interval); requests == 0 || ctx.Err() == nil; <-tick {
				began := time.Now()
				if err := request(); err != nil {
					failures = append(failures, err)
				}
				if requests++; requests == 1 {
					begun.Done()
				}
				wait = max(wait, time.Since(began))
			}
			if failures != nil {
				t.Errorf("%s: %d of %d requests failed, the first with: %v", name, len(failures), requests, failures[0])
			}
			mu.Lock()
			defer mu.Unlock()
			lines, longest = append(lines, fmt.Sprintf("%s: %d requests, longest wait %v", name, requests, wait.Round(time.Millisecond))), max(longest, wait)
		})
	}
	begun.Wait()
	stop = sync.OnceValue(func() time.Duration {
		cancel()
		running.Wait()
		slices.Sort(lines)
		t.Log("\n" + strings.Join(lines, "\n"))
		return longest
	})
	t.Cleanup(func() { stop() })
	return stop
}

// httpClients returns clients for every protocol, with new and with reused connections.
func httpClients(t *testing.T, n *node) map[string]func() error {
	clients := map[string]func() error{}
	for _, protocol := range everyProtocol {
		reused, fresh := newClient(t, n, protocol), newClient(t, n, protocol)
		clients[protocol+" GET"] = func() error { return wantOK(reused.Get(reused.baseURL + "/video/1kB.bin")) }
		clients[protocol+" POST"] = func() error { // clients do not retry a POST
			return wantOK(reused.Post(reused.baseURL+"/_origin/upload", "text/plain", strings.NewReader("body")))
		}
		if protocol != "h1s" {
			clients[protocol+" new connections"] = func() error {
				defer fresh.CloseIdleConnections()
				return wantOK(fresh.Get(fresh.baseURL + "/video/1kB.bin"))
			}
		}
	}
	return clients
}

func wantOK(resp *http.Response, err error) error {
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err = io.Copy(io.Discard, resp.Body); err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s, Proxy-Status %q", resp.Status, resp.Header.Get("Proxy-Status"))
	}
	return err
}

// dnsClient returns a client that sends one query, without retries, and expects at least atLeast
// addresses.
func dnsClient(network, server string, atLeast int) func() error {
	return func() error {
		query := new(dns.Msg).SetQuestion("www.cdn.example.", dns.TypeA)
		reply, _, err := (&dns.Client{Net: network, Timeout: waitTimeout}).Exchange(query, server)
		if err == nil && len(reply.Answer) < atLeast {
			err = fmt.Errorf("too few addresses in %v", reply)
		}
		return err
	}
}

// beginDownload reads the start of a generated body. finish reads and checks the rest.
func beginDownload(t *testing.T, c *client, target string, size int64) (finish func()) {
	t.Helper()
	resp, err := c.Do(c.request(t, "GET", target, nil))
	noError(t, err)
	hash := sha256.New()
	_, err = io.CopyN(hash, resp.Body, 1000)
	noError(t, err)
	return func() {
		defer resp.Body.Close()
		if n, err := io.Copy(hash, resp.Body); err != nil || hex.EncodeToString(hash.Sum(nil)) != patternSum(size) {
			t.Errorf("%s %s: damaged after %d of %d bytes: %v", c.name, target, 1000+n, size, err)
		}
	}
}

// beginUpload sends half of a body. finish sends the rest and checks what the origin received.
func beginUpload(t *testing.T, c *client) (finish func()) {
	t.Helper()
	const size = 2_000_000
	body, pipe := io.Pipe()
	req, result := c.request(t, "POST", "/_origin/upload", body), make(chan error, 1)
	go func() {
		a, err := c.tryDo(req)
		var got script.Upload
		if err == nil && (json.Unmarshal([]byte(a.body), &got) != nil || got.SHA256 != patternSum(size)) {
			err = fmt.Errorf("%s: %s", a.Status, a.body)
		}
		body.Close()
		result <- err
	}()
	pattern := &stallingPattern{size: size}
	io.CopyN(pipe, pattern, size/2) // errors are reported through result
	return func() {
		io.Copy(pipe, pattern)
		pipe.Close()
		if err := <-result; err != nil {
			t.Errorf("%s: upload: %v", c.name, err)
		}
	}
}

// beginRequest sends a request header without its final empty line, followed by the strings in more.
// The incomplete request keeps the connection with the current process. finish sends an empty line and
// returns the response.
func beginRequest(t *testing.T, n *node, method, path string, more ...string) (finish func() fullResponse) {
	t.Helper()
	conn := must(net.Dial("tcp", n.http))
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(10 * waitTimeout))
	responses := bufio.NewReader(conn)
	read := func() fullResponse {
		resp, err := http.ReadResponse(responses, nil)
		noError(t, err)
		body, err := io.ReadAll(resp.Body)
		noError(t, err)
		return fullResponse{resp, string(body)}
	}
	// The response to the first request proves that the process has accepted the connection.
	fmt.Fprintf(conn, "GET /first HTTP/1.1\r\nHost: %s\r\n\r\n%s %s HTTP/1.1\r\nHost: %[1]s\r\n%[4]s", n.http, method, path, strings.Join(more, ""))
	read()
	return func() fullResponse {
		io.WriteString(conn, "\r\n")
		return read()
	}
}
