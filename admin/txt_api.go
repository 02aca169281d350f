package admin

// Temporary TXT records over the REST API: the challenges by which authorities
// prove that a name is ours.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// Texts is what keeps TXT records, filled in by package node.
type TXTStore interface {
	// Put replaces the records of a name until they expire. An error says what is
	// wrong with them.
	Put(TXTRecord) error
	// Add is Put beside the records that the name has.
	Add(TXTRecord) error
	// Delete takes the records of a name away, and tells whether there were any.
	Delete(name string) (bool, error)
	// All lists them by name.
	All() []TXTRecord
}

// TextRecord is the TXT records of one name.
type TXTRecord struct {
	Name    string    `json:"name"`
	Values  []string  `json:"values"`
	Expires time.Time `json:"expires"`
}

// TextList is what GET /v1/dns/txt answers.
type TXTList struct {
	Records []TXTRecord `json:"records"`
}

const (
	txtBodyBytesMax    = 16 << 10
	txtLifetimeDefault = 24 * time.Hour
	noDNSProblem       = "neither this node nor its cluster serves DNS: set dns.listen and dns.zones, or use a node that serves DNS"
)

// textBody is what PUT takes.
type textBody struct {
	Values   []string `json:"values"`
	Lifetime string   `json:"lifetime"`
	Add      bool     `json:"add"`
}

// texts returns what keeps them, or answers that nothing does.
func (s *Server) txtStore(w http.ResponseWriter) TXTStore {
	store := s.src.Texts()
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

// readText reads a record of a request, strictly, and whether it is to be added.
func readTXTRecord(w http.ResponseWriter, r *http.Request) (record TXTRecord, add bool, err error) {
	record = TXTRecord{Name: r.PathValue("name")}
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, txtBodyBytesMax))
	if err != nil {
		return record, false, fmt.Errorf("cannot read the body: %w", err)
	}
	var body textBody
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&body); err != nil || len(bytes.TrimSpace(raw[decoder.InputOffset():])) > 0 {
		return record, false, fmt.Errorf(`the body must be JSON such as {"values": ["..."], "lifetime": "1h"}: %s`, strings.TrimPrefix(fmt.Sprint(err), "json: "))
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
