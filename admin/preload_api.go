package admin

// preload_api.go serves the REST API for preloads.

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"edgecdn/cache/preload"
)

const (
	preloadsPath         = "/v1/preloads"
	preloadBytesMax      = 32 << 20
	preloadBodiesMax     = 8 // a token's request bodies that are read concurrently
	preloadEventInterval = time.Second
)

// PreloadList is the response to GET /v1/preloads.
type PreloadList struct {
	Preloads []preload.Receipt `json:"preloads"`
}

// preloadReadScopes lists the scopes that allow a token to see preload receipts.
var preloadReadScopes = []Scope{ScopeRead, ScopePreload}

// ownReceiptScopes also let a token follow the preload that its publish has started.
var ownReceiptScopes = []Scope{ScopeRead, ScopePreload, ScopePublish}

func (s *Server) preloadEndpoints() []endpoint {
	write, slots := []Scope{ScopePreload}, slotsFor(preloadBodiesMax)
	post := func(w http.ResponseWriter, r *http.Request) { s.postPreload(w, r, slots) }
	return []endpoint{
		{method: "POST", path: preloadsPath, scopes: write, handle: post},
		{method: "GET", path: preloadsPath, scopes: preloadReadScopes, handle: s.listPreloads},
		{method: "GET", path: preloadsPath + "/{id}", scopes: ownReceiptScopes, handle: s.withPreload(getPreload)},
		{method: "DELETE", path: preloadsPath + "/{id}", scopes: write, handle: s.withPreload(s.cancelPreload)},
		{method: "GET", path: preloadsPath + "/{id}/events", scopes: preloadReadScopes, handle: s.withPreload(s.watchPreload)},
	}
}

// postPreload starts a preload. The semaphore slots limits concurrent requests.
func (s *Server) postPreload(w http.ResponseWriter, r *http.Request, slots *slots) {
	c := credentialOf(r)
	job, status, err := s.startPreload(r, c, slots)
	if err != nil {
		s.audit.record(c, r, "preload", status, err.Error())
		if status == http.StatusForbidden {
			s.forbid(w, []Scope{ScopePreload}, err.Error())
			return
		}
		writeProblem(w, status, err.Error())
		return
	}
	receipt := job.Receipt()
	s.audit.record(c, r, "preload", status, "preload "+receipt.ID)
	w.Header().Set("Location", preloadsPath+"/"+receipt.ID)
	writeJSON(w, status, receipt)
}

func (s *Server) startPreload(r *http.Request, c *credential, slots *slots) (job *preload.Job, status int, err error) {
	preloader := s.sources.Preloader()
	if s.sources.DNSOnly {
		return nil, http.StatusServiceUnavailable, errors.New(dnsOnlyProblem)
	} else if preloader == nil {
		return nil, http.StatusServiceUnavailable, errors.New("the node is starting: try again")
	}
	if !slots.acquire(c) {
		preloader.Stats().Limited.Add(1)
		return nil, http.StatusServiceUnavailable, errors.New("too many concurrent preload requests: try again")
	}
	defer slots.release(c)
	var q preload.Request
	err = decodePreload(r.Body, &q)
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		preloader.Stats().Limited.Add(1)
		return nil, http.StatusRequestEntityTooLarge, fmt.Errorf("the body is larger than %d bytes: split the preload", large.Limit)
	} else if errors.Is(err, errTooManyItems) {
		preloader.Stats().Limited.Add(1)
		return nil, http.StatusUnprocessableEntity, fmt.Errorf("%w: split the preload", err)
	} else if err != nil {
		return nil, http.StatusBadRequest, err
	}
	switch job, err = preloader.Start(q, c.name, c.coversHost); {
	case errors.Is(err, preload.ErrForbidden):
		return nil, http.StatusForbidden, err
	case errors.Is(err, preload.ErrBusy):
		return nil, http.StatusServiceUnavailable, err
	case err != nil:
		return nil, http.StatusUnprocessableEntity, err
	}
	return job, http.StatusAccepted, nil
}

func decodePreload(body io.Reader, q *preload.Request) error {
	raw, err := io.ReadAll(body)
	if err == nil {
		err = checkItemLimit(raw)
	}
	if err != nil {
		return err
	}
	return decodeJSON(raw, q, `{"urls": ["..."]}`)
}

// visiblePreloads returns a token's own jobs, or all if it has the scope read.
func (s *Server) visiblePreloads(c *credential) (jobs []*preload.Job) {
	if preloader := s.sources.Preloader(); preloader != nil {
		for _, job := range preloader.Jobs() {
			if canSeePreload(c, job) {
				jobs = append(jobs, job)
			}
		}
	}
	return jobs
}

func canSeePreload(c *credential, job *preload.Job) bool {
	return c.hasAnyScope([]Scope{ScopeRead}) || job.Receipt().Actor == c.name
}

// listPreloads responds with the visible receipts. It omits their failure lists, which can be long.
func (s *Server) listPreloads(w http.ResponseWriter, r *http.Request) {
	list := PreloadList{[]preload.Receipt{}}
	for _, job := range s.visiblePreloads(credentialOf(r)) {
		receipt := job.Receipt()
		receipt.Failures = receipt.Failures[:0]
		list.Preloads = append(list.Preloads, receipt)
	}
	writeJSON(w, http.StatusOK, list)
}

// withPreload returns a handler that calls handle with the job named in the path, or responds with 404.
func (s *Server) withPreload(handle func(http.ResponseWriter, *http.Request, *preload.Job)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		for _, job := range s.visiblePreloads(credentialOf(r)) {
			if job.Receipt().ID == r.PathValue("id") {
				handle(w, r, job)
				return
			}
		}
		writeProblem(w, http.StatusNotFound, "unknown preload: receipts are kept only on the node that ran the preload, until it restarts")
	}
}

func getPreload(w http.ResponseWriter, _ *http.Request, job *preload.Job) {
	writeJSON(w, http.StatusOK, job.Receipt())
}

func (s *Server) cancelPreload(w http.ResponseWriter, r *http.Request, job *preload.Job) {
	job.Cancel()
	receipt := job.Receipt()
	s.audit.record(credentialOf(r), r, "cancel preload "+receipt.ID, http.StatusOK, string(receipt.State))
	writeJSON(w, http.StatusOK, receipt)
}

// watchPreload sends the receipt every second, and the final one as the event "end".
func (s *Server) watchPreload(w http.ResponseWriter, r *http.Request, job *preload.Job) {
	s.jobStreamLimit.serve(w, r, func(out *eventStream) {
		for ; out.cred != nil && canSeePreload(out.cred, job); out.cred = s.reauthorize(out.cred, time.Now(), preloadReadScopes...) {
			receipt, event := job.Receipt(), "progress"
			if receipt.Ended() {
				event = "end"
			}
			data, _ := json.Marshal(receipt) // cannot fail
			if !out.write(fmt.Sprintf("event: %s\ndata: %s\n\n", event, data)) || receipt.Ended() {
				return
			}
			select {
			case <-time.After(preloadEventInterval):
			case <-job.Done():
			case <-r.Context().Done():
				return
			}
		}
	})
}
