package e2e

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"edgecdn/cmd/origin/script"
	"edgecdn/internal/testlevel"
)

// Uploads and downloads arrive intact when the client, the origin or both pause. The test covers every
// protocol, uploads with and without Content-Length, and cacheable and uncacheable downloads.
func TestStalls(t *testing.T) {
	size := testlevel.Size[int64](6_000_000, 1<<30)
	stalls := testlevel.Size(2, 5)
	pause := testlevel.Size(150*time.Millisecond, 2*time.Second)
	transferWithStalls(t, size, stalls, pause)
}

// everyProtocol is protocols plus HTTP/1.1 over TLS.
var everyProtocol = append([]string{"h1s"}, protocols...)

func transferWithStalls(t *testing.T, size int64, stalls int, pause time.Duration) {
	config := strings.Replace(earlyDataConfig(startOrigin(t), false), "early_data: false", "limits: {body_bytes: 2GiB}", 1)
	n, _ := startConfigured(t, config)
	sum := patternSum(size)
	var wg sync.WaitGroup
	for _, protocol := range everyProtocol {
		c := newClient(t, n, protocol)
		c.Timeout = 0 // the duration is not checked
		wg.Go(func() {
			for _, announced := range []bool{true, false} {
				if err := uploadWithStalls(t, c, size, stalls, pause, announced, sum); err != nil {
					t.Errorf("%s: upload, length announced %t: %v", c.name, announced, err)
				}
			}
			for _, fields := range []string{"no-store", "max-age=600"} {
				if err := downloadWithStalls(t, c, size, stalls, pause, fields, sum); err != nil {
					t.Errorf("%s: download, %s: %v", c.name, fields, err)
				}
			}
		})
	}
	wg.Wait()
	if got := metricSum(t, n, "edge_messages_stalled_total"); got != 0 {
		t.Errorf("%v messages were cut for being slow", got)
	}
}

// patternSum returns the SHA-256 of a generated body, in hexadecimal.
func patternSum(size int64) string {
	hash := sha256.New()
	_, _ = io.Copy(hash, &stallingPattern{size: size}) // cannot fail
	return hex.EncodeToString(hash.Sum(nil))
}

func uploadWithStalls(t *testing.T, c *client, size int64, stalls int, pause time.Duration, announced bool, sum string) error {
	body := &stallingPattern{size: size, bytesPerPause: size / int64(stalls+1), pause: pause}
	// The origin delays reading, so the client's upload meets backpressure.
	req := c.request(t, "POST", "/_origin/upload?delay="+pause.String(), io.NopCloser(body))
	if req.ContentLength = -1; announced {
		req.ContentLength = size
	}
	a, err := c.tryDo(req)
	if err != nil {
		return err
	}
	var got script.Upload
	if err := json.Unmarshal([]byte(a.body), &got); err != nil || a.StatusCode != 200 {
		return fmt.Errorf("%s, %q: %w", a.Status, a.body, err)
	}
	if got.Length != size || got.SHA256 != sum {
		return fmt.Errorf("the origin got %d bytes of %d, the right ones: %t", got.Length, size, got.SHA256 == sum)
	}
	return nil
}

func downloadWithStalls(t *testing.T, c *client, size int64, stalls int, pause time.Duration, control, sum string) error {
	target := scriptedResponseTarget("size", fmt.Sprint(size), "chunks", "4", "chunk_delay", pause.String(), "for", c.name, "header", "Cache-Control:"+control)
	resp, err := c.Do(c.request(t, "GET", target, nil))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	hash := sha256.New()
	got, err := io.Copy(hash, &stallingReader{r: resp.Body, bytesPerPause: size / int64(stalls+1), pause: pause})
	if err != nil || resp.StatusCode != 200 {
		return fmt.Errorf("%s, after %d bytes: %w", resp.Status, got, err)
	}
	if got != size || hex.EncodeToString(hash.Sum(nil)) != sum {
		return fmt.Errorf("got %d bytes of %d, and not the origin's", got, size)
	}
	return nil
}

// stallingPattern is a generated body that pauses each time it has produced `every` bytes.
type stallingPattern struct {
	off, size, bytesPerPause int64
	pause                    time.Duration
}

func (p *stallingPattern) Read(b []byte) (int, error) {
	if p.off == p.size {
		return 0, io.EOF
	}
	n := min(int64(len(b)), p.size-p.off)
	if p.bytesPerPause > 0 {
		if p.off > 0 && p.off%p.bytesPerPause == 0 {
			<-time.After(p.pause)
		}
		n = min(n, p.bytesPerPause-p.off%p.bytesPerPause)
	}
	script.Pattern(b[:n], p.off)
	p.off += n
	return int(n), nil
}

// stallingReader pauses each time it has read `every` bytes.
type stallingReader struct {
	r                              io.Reader
	bytesPerPause, bytesSincePause int64
	pause                          time.Duration
}

func (s *stallingReader) Read(b []byte) (int, error) {
	if s.bytesSincePause >= s.bytesPerPause {
		s.bytesSincePause = 0
		<-time.After(s.pause)
	}
	n, err := s.r.Read(b)
	s.bytesSincePause += int64(n)
	return n, err
}

// One client runs many downloads concurrently and cancels some. The others must arrive intact.
func TestCancelledDownloadsDoNotAffectOthers(t *testing.T) {
	n := startEdge(t, startOrigin(t))
	const size = 300_000
	sum := patternSum(size)
	for _, protocol := range protocols {
		c := newClient(t, n, protocol)
		var wg sync.WaitGroup
		for i := range 24 {
			wg.Go(func() {
				target := scriptedResponseTarget("size", fmt.Sprint(size), "for", fmt.Sprint(protocol, i%4), "header", "Cache-Control:max-age=600")
				resp, err := c.Do(c.request(t, "GET", target, nil))
				if err != nil {
					t.Errorf("%s: %v", protocol, err)
					return
				}
				defer resp.Body.Close()
				if i%3 == 0 {
					_, err := io.CopyN(io.Discard, resp.Body, 1000)
					if err != nil {
						t.Errorf("%s: %v", protocol, err)
					}
					return
				}
				hash := sha256.New()
				if n, err := io.Copy(hash, resp.Body); err != nil || hex.EncodeToString(hash.Sum(nil)) != sum {
					t.Errorf("%s: %d bytes, not the origin's: %v", protocol, n, err)
				}
			})
		}
		wg.Wait()
	}
}

// A response that the origin sends before the upload has ended reaches the client, and later requests
// still work.
func TestResponseBeforeUploadEnds(t *testing.T) {
	n := startEdge(t, startOrigin(t))
	for _, protocol := range protocols {
		c := newClient(t, n, protocol)
		unblock := make(chan struct{})
		body := io.MultiReader(bytes.NewReader(make([]byte, 100_000)), readerFunc(func([]byte) (int, error) {
			<-unblock
			return 0, errors.New("given up")
		}))
		req := c.request(t, "POST", scriptedResponseTarget("status", "403", "body", "no"), io.NopCloser(body))
		req.ContentLength = 5_000_000
		resp, err := c.Do(req)
		if err != nil {
			t.Errorf("%s: no answer: %v", protocol, err)
		} else {
			text, err := io.ReadAll(resp.Body)
			if err != nil || resp.StatusCode != 403 || string(text) != "no" {
				t.Errorf("%s: %s %q, %v", protocol, resp.Status, text, err)
			}
		}
		close(unblock) // otherwise closing the response body would block
		if resp != nil {
			resp.Body.Close()
		}
		if a := c.get(t, scriptedResponseTarget("body", "still here")); a.body != "still here" {
			t.Errorf("%s: afterwards: %s", protocol, a.Status)
		}
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// Request and response trailers are forwarded on a miss, on a hit and for passed requests.
func TestTrailers(t *testing.T) {
	n := startEdge(t, startOrigin(t))
	for _, protocol := range everyProtocol {
		c := newClient(t, n, protocol)
		req := c.request(t, "POST", "/_origin/upload", io.NopCloser(bytes.NewReader(make([]byte, 5000))))
		req.ContentLength = -1
		req.Trailer = http.Header{"X-Checksum": {"abc"}}
		a := c.do(t, req)
		var got script.Upload
		if err := json.Unmarshal([]byte(a.body), &got); err != nil || !slices.Equal(got.Trailer["X-Checksum"], []string{"abc"}) {
			t.Errorf("%s: the origin saw the trailers %v, %v", protocol, got.Trailer, err)
		}
		for _, control := range []string{"no-store", "max-age=600", "max-age=600"} {
			a := c.get(t, scriptedResponseTarget("size", "5000", "trailer", "X-Sum:one", "trailer", "X-Other:two", "for", protocol, "header", "Cache-Control:"+control))
			if want := (http.Header{"X-Sum": {"one"}, "X-Other": {"two"}}); !cmp.Equal(a.Trailer, want) || len(a.body) != 5000 {
				t.Errorf("%s: %s: %d bytes, trailers %v", protocol, a.Header.Get("Cache-Status"), len(a.body), a.Trailer)
			}
		}
	}
}
