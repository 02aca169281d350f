package preload

// remote.go has a node do a task, this one or another. Between nodes it is HTTP/1.1:
//
//	GET /capacity   the size of the store, as a JSON number
//	POST /load      takes a task; answers lines of JSON, the last one with the result

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"edgecdn/cache"
)

// Protocol is the ALPN name of connections between nodes.
const Protocol = "edge-preload/1"

const (
	answerTimeout  = 10 * time.Second // until another node's header
	idleTimeout    = 30 * time.Second
	loadTimeout    = time.Hour // for one URL
	reportBytes    = 1 << 20   // fetched between two reports
	taskBytesMax   = 256 << 10
	answerBytesMax = 64 << 20
)

// report is a line of the answer to a task.
type report struct {
	Bytes  int64            `json:"bytes"` // since the last report
	Result *cache.Preloaded `json:"result,omitempty"`
}

// newTransport takes node names in hex as hosts, since they need not be valid host names.
func newTransport(dial func(context.Context, string) (net.Conn, error)) *http.Transport {
	return &http.Transport{
		MaxIdleConnsPerHost: concurrency, IdleConnTimeout: idleTimeout, ResponseHeaderTimeout: answerTimeout,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			node, _ := hex.DecodeString(strings.TrimSuffix(address, ":80"))
			return dial(ctx, string(node))
		},
	}
}

// ask sends a request to another node and has read decode the answer.
func (p *Preloader) ask(ctx context.Context, node, method, path string, body []byte, read func(*json.Decoder) error) error {
	req, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("http://%x%s", node, path), bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := p.transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("node %s is unreachable, or too old to preload: %w", node, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("node %s answered %s", node, resp.Status)
	}
	answer := io.LimitReader(resp.Body, answerBytesMax)
	if err := read(json.NewDecoder(answer)); err != nil {
		return fmt.Errorf("the answer of node %s broke off: %w", node, err)
	}
	_, _ = io.Copy(io.Discard, answer) // so that the connection is reused
	return nil
}

func (p *Preloader) capacityOf(ctx context.Context, node string) (capacity int64, err error) {
	if node == p.cfg.Self {
		return p.cfg.Capacity(), nil
	}
	err = p.ask(ctx, node, http.MethodGet, "/capacity", nil, func(d *json.Decoder) error { return d.Decode(&capacity) })
	return capacity, err
}

func (p *Preloader) loadOn(ctx context.Context, node string, t task, progress func(int64)) cache.Preloaded {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	if node == p.cfg.Self {
		return p.loadHere(ctx, t, progress)
	}
	body, _ := json.Marshal(t) // cannot fail
	var last report
	err := p.ask(ctx, node, http.MethodPost, "/load", body, func(d *json.Decoder) error {
		for last.Result == nil {
			if err := d.Decode(&last); err != nil {
				return err
			}
			progress(last.Bytes)
		}
		return nil
	})
	if err != nil {
		return cache.Preloaded{Failure: err.Error(), Retry: true}
	}
	return *last.Result
}

func (p *Preloader) loadHere(ctx context.Context, t task, progress func(int64)) cache.Preloaded {
	r, err := p.request(t)
	if err != nil {
		return cache.Preloaded{Failure: err.Error()}
	}
	return p.cfg.Cache.Preload(ctx, r, progress)
}

// handler answers other nodes. If a write fails, the request's context ends.
func (p *Preloader) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /capacity", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, p.cfg.Capacity()) })
	mux.HandleFunc("POST /load", p.serveTask)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !p.beginWork() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		defer p.work.Done()
		mux.ServeHTTP(w, r)
	})
}

// beginWork makes Run wait for the caller, unless it is stopping.
func (p *Preloader) beginWork() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.stopped {
		p.work.Add(1)
	}
	return !p.stopped
}

func (p *Preloader) serveTask(w http.ResponseWriter, r *http.Request) {
	var t task
	if body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, taskBytesMax)); err != nil || json.Unmarshal(body, &t) != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	var next report
	send := func() {
		_ = json.NewEncoder(w).Encode(next)
		_ = http.NewResponseController(w).Flush()
		next = report{}
	}
	send()
	result := p.loadHere(r.Context(), t, func(n int64) {
		if next.Bytes += n; next.Bytes >= reportBytes {
			send()
		}
	})
	next.Result = &result
	send()
}
