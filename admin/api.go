package admin

// The REST API and health: what a node says of itself.

import (
	"errors"
	"io"
	"net/http"
	"time"

	"edgecdn/view"
)

// Status is what GET /v1/status answers.
type Status struct {
	Version string    `json:"version"`
	Started time.Time `json:"started"`
	// UptimeSeconds since Started.
	UptimeSeconds int64 `json:"uptime_seconds"`
	// Phase of the node: starting, fenced, serving or draining.
	Phase string `json:"phase"`
	// Fence says why nothing that was stored before is served; nil where it is.
	Fence *Fence `json:"fence,omitempty"`
	// NotReady holds the reasons why /readyz answers 503; empty when ready.
	NotReady []string `json:"not_ready"`
	// Problems say what is wrong in the cluster, the worst first; empty where all is well.
	Problems []view.Problem `json:"problems"`
	// Listeners that are open.
	Listeners []Listener `json:"listeners"`
	// Config says what was loaded and how the last reload went.
	Config ConfigStatus `json:"config"`
	// Store has an entry for each tier.
	Store []Tier `json:"store"`
	// Cluster is left out where the node is alone.
	Cluster *ClusterStatus `json:"cluster,omitempty"`
}

// Fence is why a node serves nothing that was stored before: it may have missed purges.
type Fence struct {
	Why   string    `json:"why"`
	Since time.Time `json:"since"`
}

// Listener is an open listener.
type Listener struct {
	// Protocol is http, https (TCP), http3 (UDP) or admin.
	Protocol string `json:"protocol"`
	Address  string `json:"address"`
}

// ConfigStatus is the state of the configuration.
type ConfigStatus struct {
	// File that was loaded; "" when the node runs on flags alone.
	File string `json:"file"`
	// Hash of what is in force: nodes with one file have one hash.
	Hash string `json:"hash"`
	// Loaded is when the configuration in force was put in force.
	Loaded time.Time `json:"loaded"`
	// Reloads and Failures count reloads since the start, good and refused.
	Reloads  uint64 `json:"reloads"`
	Failures uint64 `json:"failures"`
	// LastError of the last reload, "" when it went well; the configuration
	// before it is in force then. LastErrorAt is when.
	LastError   string     `json:"last_error,omitempty"`
	LastErrorAt *time.Time `json:"last_error_at,omitempty"`
}

// Tier is the fill of a store tier.
type Tier struct {
	// Name is memory or disk.
	Name string `json:"name"`
	// Path of the directory of a disk tier.
	Path    string `json:"path,omitempty"`
	Objects int64  `json:"objects"`
	Bytes   int64  `json:"bytes"`
	// BytesFilled of the room in files that Bytes counts hold something; of disk tiers.
	BytesFilled int64 `json:"bytes_filled,omitempty"`
	// BytesMax is the budget that Bytes stays under.
	BytesMax int64 `json:"bytes_max"`
	// State of a disk tier: serving, full (no space left) or broken (its device
	// fails); Error is the last failure then.
	State string `json:"state,omitempty"`
	Error string `json:"error,omitempty"`
}

// health answers as long as the process can answer at all.
func (s *Server) health(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, struct {
		Alive bool `json:"alive"`
	}{true})
}

// ready answers 200 while the node wants traffic, 503 with the reasons while it
// starts or drains.
func (s *Server) ready(w http.ResponseWriter, _ *http.Request) {
	reasons := s.src.NotReady()
	status := http.StatusOK
	if len(reasons) > 0 {
		status = http.StatusServiceUnavailable
	}
	writeJSON(w, status, readiness{len(reasons) == 0, reasons})
}

type readiness struct {
	Ready   bool     `json:"ready"`
	Reasons []string `json:"reasons,omitempty"`
}

type drainResult struct {
	readiness
	Warnings []string `json:"warnings,omitempty"`
}

// drain answers when readiness has been withdrawn, or is back, with what /readyz
// says then.
func (s *Server) drain(on bool) http.HandlerFunc {
	action := "undrain"
	if on {
		action = "drain"
	}
	return func(w http.ResponseWriter, r *http.Request) {
		c := credentialOf(r)
		if err := s.src.Drain(on); err != nil {
			s.audit.record(c, r, action, http.StatusConflict, err.Error())
			writeProblem(w, http.StatusConflict, err.Error())
			return
		}
		s.audit.record(c, r, action, http.StatusOK, "done")
		reasons := s.src.NotReady()
		result := drainResult{readiness: readiness{len(reasons) == 0, reasons}}
		if sites := s.src.Sites(); on && sites != nil {
			result.Warnings = sites.LastCopies(r.Context())
		}
		writeJSON(w, http.StatusOK, result)
	}
}

// release lifts the fence.
func (s *Server) releaseFence(w http.ResponseWriter, r *http.Request) {
	c := credentialOf(r)
	err := errNoFence
	if s.src.Release != nil {
		err = s.src.Release()
	}
	if err != nil {
		s.audit.record(c, r, "release", http.StatusConflict, err.Error())
		writeProblem(w, http.StatusConflict, err.Error())
		return
	}
	s.audit.record(c, r, "release", http.StatusOK, "done")
	reasons := s.src.NotReady()
	writeJSON(w, http.StatusOK, readiness{len(reasons) == 0, reasons})
}

var errNoFence = errors.New("the node is not fenced")

func (s *Server) status(w http.ResponseWriter, r *http.Request) {
	st := s.src.Status()
	st.NotReady = append([]string{}, s.src.NotReady()...)
	st.Problems = s.src.Problems(r.Context())
	st.UptimeSeconds = int64(time.Since(st.Started).Seconds())
	writeJSON(w, http.StatusOK, st)
}

// config writes as it encodes: with ten thousand hosts the answer has many megabytes.
func (s *Server) config(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	out := &trackingWriter{Writer: w}
	if err := s.src.Config(out); err != nil {
		s.log.Error("admin: cannot render the configuration", "err", err)
		if out.written {
			panic(http.ErrAbortHandler) // so that half an answer is not taken for a whole one
		}
		writeProblem(w, http.StatusInternalServerError, "cannot render the configuration: see the node's log")
	}
}

// begun notes whether anything was written.
type trackingWriter struct {
	io.Writer
	written bool
}

func (b *trackingWriter) Write(p []byte) (int, error) {
	b.written = true
	return b.Writer.Write(p)
}

// locate tells where DNS sends a client.
func (s *Server) locate(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	found, err := s.src.Locate(query.Get("address"), query.Get("name"))
	writeLocateResult(w, found, err)
}

// locateCountries responds with the PoP of every country.
func (s *Server) locateCountries(w http.ResponseWriter, r *http.Request) {
	world, err := s.src.World(r.Context(), r.URL.Query().Get("name"))
	writeLocateResult(w, world, err)
}

// ErrStarting is returned by Sources.Locate and Sources.World until the node serves.
var ErrStarting = errors.New("the node is starting: try again")

func writeLocateResult(w http.ResponseWriter, found any, err error) {
	switch {
	case errors.Is(err, ErrStarting):
		writeProblem(w, http.StatusServiceUnavailable, err.Error())
	case err != nil:
		writeProblem(w, http.StatusUnprocessableEntity, err.Error())
	default:
		writeJSON(w, http.StatusOK, found)
	}
}

// reload answers when the new configuration is in force, or 422 with every
// problem in it while the old one stays.
func (s *Server) reload(w http.ResponseWriter, r *http.Request) {
	c := credentialOf(r)
	if err := s.src.Reload(r.Context()); err != nil {
		s.audit.record(c, r, "reload", http.StatusUnprocessableEntity, err.Error())
		writeProblem(w, http.StatusUnprocessableEntity, err.Error())
		return
	}
	s.audit.record(c, r, "reload", http.StatusOK, "in force")
	writeJSON(w, http.StatusOK, s.src.Status().Config)
}
