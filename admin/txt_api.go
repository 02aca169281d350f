package admin

// txt_api.go serves the REST API for temporary TXT records, which certificate authorities use to
// validate control of a domain.

import (
	"fmt"
	"net/http"
	"time"
)

// TXTStore holds temporary TXT records. Package node implements it.
type TXTStore interface {
	// Put replaces the records of a name. It returns an error if the new ones are invalid.
	Put(TXTRecord) error
	// Add is like Put, but keeps the name's existing records.
	Add(TXTRecord) error
	// Delete removes the records of a name and reports whether there were any.
	Delete(name string) (bool, error)
	// All returns all records, grouped by name.
	All() []TXTRecord
}

// TXTRecord holds the TXT values of one name.
type TXTRecord struct {
	Name    string    `json:"name"`
	Values  []string  `json:"values"`
	Expires time.Time `json:"expires"`
}

// TXTList is the response to GET /v1/dns/txt.
type TXTList struct {
	Records []TXTRecord `json:"records"`
}

const (
	txtBodyBytesMax    = 16 << 10
	txtLifetimeDefault = 24 * time.Hour
	noDNSProblem       = "neither this node nor its cluster serves DNS: set dns.listen and dns.zones, or use a node that serves DNS"
)

// txtRequestBody is the body of PUT /v1/dns/txt/{name}.
type txtRequestBody struct {
	// One string each, printable ASCII, at most 255 bytes.
	Values   []string `json:"values" jsonschema:"maxItems=16,minItems=1"`
	Lifetime string   `json:"lifetime,omitempty"` // How long the records are served, such as 1h. Default 24h, at most 720h.
	Add      bool     `json:"add,omitempty"`      // Keep the name's existing records. Default false.
}

// txtStore returns the TXT store. If the node has none, it responds with 422 and returns nil.
func (s *Server) txtStore(w http.ResponseWriter) TXTStore {
	store := s.sources.TXTRecords()
	if store == nil {
		writeProblem(w, http.StatusUnprocessableEntity, noDNSProblem)
	}
	return store
}

func (s *Server) listTXT(w http.ResponseWriter, _ *http.Request) {
	if store := s.txtStore(w); store != nil {
		writeJSON(w, http.StatusOK, TXTList{append([]TXTRecord{}, store.All()...)})
	}
}

func (s *Server) putTXT(w http.ResponseWriter, r *http.Request) {
	store := s.txtStore(w)
	if store == nil {
		return
	}
	record, add, err := readTXTRecord(w, r)
	if err == nil && add {
		err = store.Add(record)
	} else if err == nil {
		err = store.Put(record)
	}
	action := "TXT of " + record.Name
	if err != nil {
		s.audit.record(credentialOf(r), r, action, http.StatusUnprocessableEntity, err.Error())
		writeProblem(w, http.StatusUnprocessableEntity, err.Error())
		return
	}
	s.audit.record(credentialOf(r), r, action, http.StatusOK, fmt.Sprintf("%d values until %s", len(record.Values), record.Expires.Format(time.RFC3339)))
	writeJSON(w, http.StatusOK, record)
}

// readTXTRecord strictly decodes the request's record. add reports whether to keep the name's existing
// records.
func readTXTRecord(w http.ResponseWriter, r *http.Request) (record TXTRecord, add bool, err error) {
	record = TXTRecord{Name: r.PathValue("name")}
	var body txtRequestBody
	err = readJSON(http.MaxBytesReader(w, r.Body, txtBodyBytesMax), &body, `{"values": ["..."], "lifetime": "1h"}`)
	if err != nil {
		return record, false, err
	}
	lifetime := txtLifetimeDefault
	if body.Lifetime != "" {
		if lifetime, err = time.ParseDuration(body.Lifetime); err != nil {
			return record, false, fmt.Errorf("lifetime: %q is not a valid duration, such as 1h", body.Lifetime)
		}
	}
	record.Values, record.Expires = body.Values, time.Now().Add(lifetime).UTC().Truncate(time.Second)
	return record, body.Add, nil
}

func (s *Server) deleteTXT(w http.ResponseWriter, r *http.Request) {
	store := s.txtStore(w)
	if store == nil {
		return
	}
	name := r.PathValue("name")
	existed, err := store.Delete(name)
	switch {
	case err != nil:
		s.audit.record(credentialOf(r), r, "delete the TXT of "+name, http.StatusUnprocessableEntity, err.Error())
		writeProblem(w, http.StatusUnprocessableEntity, err.Error())
	case !existed:
		writeProblem(w, http.StatusNotFound, fmt.Sprintf("%q has no temporary TXT records", name))
	default:
		s.audit.record(credentialOf(r), r, "delete the TXT of "+name, http.StatusOK, "deleted")
		s.listTXT(w, r)
	}
}
