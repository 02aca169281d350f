package preload

// job.go runs a job and maintains its receipt.

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"edgecdn/cache"
	"edgecdn/internal/authority"
	"edgecdn/request/access/signedurl"
	"edgecdn/request/message"
)

// failuresMax is the number of failures listed in a receipt.
const failuresMax = 100

// State is the phase of a job.
type State string

// The states of a job.
const (
	Reading  State = "reading" // reading sitemaps and playlists
	Fetching State = "fetching"
	Done     State = "done"    // every URL was tried in every site
	Stopped  State = "stopped" // see Receipt.Error or Site.Error for the reason
)

// Receipt is the progress or the result of a job.
type Receipt struct {
	ID       string    `json:"id"`
	Actor    string    `json:"actor"` // Name of the token.
	State    State     `json:"state" jsonschema:"enum=reading,enum=fetching,enum=done,enum=stopped"`
	Error    string    `json:"error,omitempty"` // Why the whole preload stopped.
	Started  time.Time `json:"started"`
	Finished time.Time `json:"finished,omitzero"`
	URLs     int       `json:"urls"` // Distinct URLs found.
	Sites    []Site    `json:"sites"`
	// Total number of failures.
	Failed   int       `json:"failed"`
	Failures []Failure `json:"failures"` // The first 100 failures.
}

// Ended reports whether the receipt is final.
func (r Receipt) Ended() bool { return !r.Finished.IsZero() }

// Site counts the URLs of a job in one site.
type Site struct {
	Name   string `json:"name"` // The PoP's name; empty for nodes without cluster.site.
	Stored int    `json:"stored"`
	Cached int    `json:"cached"` // URLs that were already cached.
	Failed int    `json:"failed"`
	Bytes  int64  `json:"bytes"`
	Error  string `json:"error,omitempty"` // Why the PoP stopped early.

	// The converted copies of images on all nodes of the PoP. Absent if there are none.
	ImageCopies cache.ImageCopies `json:"image_copies,omitzero"`
}

// Failure is a URL that was not preloaded, or a node that was left out.
type Failure struct {
	URL    string `json:"url,omitempty"`
	Site   string `json:"site,omitempty"`
	Node   string `json:"node,omitempty"`
	Reason string `json:"reason"`
}

// Job is one preload.
type Job struct {
	preloader    *Preloader
	request      Request
	headerFields []message.Field
	hostAllowed  func(host string) bool
	cancel       context.CancelCauseFunc
	done         chan struct{}

	mu      sync.Mutex
	receipt Receipt
}

// Receipt returns a copy of the receipt.
func (j *Job) Receipt() Receipt {
	j.mu.Lock()
	defer j.mu.Unlock()
	r := j.receipt
	r.Sites, r.Failures = slices.Clone(r.Sites), slices.Clone(r.Failures)
	return r
}

// Done is closed when the receipt is final.
func (j *Job) Done() <-chan struct{} { return j.done }

// Cancel stops the job and waits for it to end. Responses that are already stored stay in the cache.
func (j *Job) Cancel() {
	j.cancel(errors.New("canceled"))
	<-j.done
}

func (j *Job) update(change func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	change()
}

func (j *Job) run(ctx context.Context) {
	defer close(j.done)
	defer j.cancel(nil)
	r := &j.receipt
	if urls := j.collectURLs(ctx); ctx.Err() == nil {
		j.update(func() { r.State = Fetching })
		var sites sync.WaitGroup
		for i := range r.Sites {
			sites.Go(func() { (&siteRun{Job: j, site: &r.Sites[i]}).run(ctx, urls) })
		}
		sites.Wait()
	}
	j.request = Request{} // free the URLs; only the receipt is kept
	j.update(func() {
		j.preloader.stats.Running.Add(-1)
		r.State, r.Finished = Done, time.Now().UTC()
		if err := context.Cause(ctx); err != nil {
			r.State, r.Error = Stopped, err.Error()
		} else if slices.ContainsFunc(r.Sites, func(s Site) bool { return s.Error != "" }) {
			r.State = Stopped
		}
	})
}

func (j *Job) recordFailure(f Failure) {
	j.preloader.stats.Failed.Add(1)
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.receipt.Failed++; j.receipt.Failed <= failuresMax {
		f.URL = fmt.Sprintf("%.1000s", authority.Masked(f.URL))
		f.Reason = fmt.Sprintf("%.1000s", maskRedirect(authority.Masked(f.Reason)))
		j.receipt.Failures = append(j.receipt.Failures, f)
	}
}

var redirectPattern = regexp.MustCompile(`^redirects to \S*[^\s:]`)

// maskRedirect hides the folder token and the query of the location that a reason quotes. Origins redirect to
// signed links, also those of other services.
func maskRedirect(reason string) string {
	return redirectPattern.ReplaceAllStringFunc(reason, func(text string) string {
		if before, _, ok := strings.Cut(text, "?"); ok {
			text = before + "?***"
		}
		return string(signedurl.AppendMaskedTokens(nil, text))
	})
}
