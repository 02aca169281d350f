package admin

// operations_api.go serves temporary measures and the test of the webhook.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"edgecdn/admin/history"
	"edgecdn/admin/view"
	"edgecdn/request/measure"
)

const (
	orderBytesMax   = 4 << 10
	confirmTimeout  = 2 * time.Second // how long a change waits for the other nodes
	confirmInterval = 50 * time.Millisecond
	measuresDiffer  = "not yet applied"
)

// Operations is the backend of this part of the API.
type Operations struct {
	Measures    *measure.Set
	Serves      func(host string) bool
	TestWebhook func(context.Context) error
}

// MeasureList is the response of /v1/measures.
type MeasureList struct {
	Measures []measure.Measure `json:"measures"`
	// Missing has the reason for each node that is not known to apply them.
	Missing map[string]string `json:"missing"`
}

// WebhookTest is the response to POST /v1/notify/test.
type WebhookTest struct {
	// Missing has the reason for each node that could not take over sending.
	Missing map[string]string `json:"missing"`
}

// measureList returns the measures that the token may see. It waits up to patience for nodes that have others.
func (s *Server) measureList(r *http.Request, patience time.Duration) *MeasureList {
	set, list := s.sources.Operations().Measures, new(MeasureList)
	for start := time.Now(); ; <-time.After(confirmInterval) {
		digest := set.Digest()
		list.Missing = s.sources.View().NodesWithout(r.Context(), func(o view.Operations) bool { return o.Measures == digest }, measuresDiffer)
		if time.Since(start) >= patience || !slices.Contains(slices.Collect(maps.Values(list.Missing)), measuresDiffer) {
			break
		}
	}
	list.Measures = slices.DeleteFunc(set.Active(), func(m measure.Measure) bool { return !credentialOf(r).coversHost(m.Host) })
	return list
}

func (s *Server) listMeasures(w http.ResponseWriter, r *http.Request) {
	if s.viewOrError(w) != nil {
		writeJSON(w, http.StatusOK, s.measureList(r, 0))
	}
}

func (s *Server) orderMeasure(w http.ResponseWriter, r *http.Request) {
	if s.viewOrError(w) == nil {
		return
	}
	var order measure.Order
	decoder := json.NewDecoder(http.MaxBytesReader(w, r.Body, orderBytesMax))
	decoder.DisallowUnknownFields()
	decodeErr := decoder.Decode(&order)
	m, err := order.Parse()
	c, action, status := credentialOf(r), m.String()+" for "+order.For, http.StatusBadRequest
	if order.End {
		action = "end " + m.String()
	}
	if decodeErr != nil {
		action, err = "order a measure", fmt.Errorf(`the body must be JSON such as {"kind":"block","client":"192.0.2.1","for":"1h"}: %w`, decodeErr)
	}
	if err == nil {
		status, err = s.putMeasure(c, m)
	}
	if err == nil {
		if s.audit.record(c, r, action, status, "done"); !order.End {
			s.sources.AddEvent(history.Measure, string(m.Kind)+" by "+c.name, strings.TrimPrefix(action, string(m.Kind)+" "))
		}
		if m.Host != "" && !order.End {
			s.setOtherNames(w, r, m.Host)
		}
		writeJSON(w, status, s.measureList(r, confirmTimeout))
	} else if s.audit.record(c, r, action, status, err.Error()); status == http.StatusForbidden {
		s.forbid(w, []Scope{ScopeMeasures}, err.Error())
	} else {
		writeProblem(w, status, err.Error())
	}
}

func (s *Server) putMeasure(c *credential, m measure.Measure) (status int, err error) {
	backend := s.sources.Operations()
	switch {
	case !c.coversHost(m.Host):
		return http.StatusForbidden, fmt.Errorf("the token %s is not valid for %s: name one of its hosts", c.name, cmp.Or(m.Host, "all hosts"))
	case m.Host != "" && !m.Expires.IsZero() && !backend.Serves(m.Host):
		return http.StatusNotFound, fmt.Errorf("this node does not serve the host %s", m.Host)
	}
	m.By = c.name
	switch err = backend.Measures.Put(m, len(c.hosts) > 0); {
	case err == nil:
		return http.StatusOK, nil
	case errors.Is(err, measure.ErrNotActive):
		return http.StatusNotFound, err
	case errors.Is(err, measure.ErrTooMany):
		return http.StatusConflict, err
	}
	return http.StatusInternalServerError, err
}

func (s *Server) testWebhook(w http.ResponseWriter, r *http.Request) {
	const action = "send a test notification"
	v := s.viewOrError(w)
	if v == nil {
		return
	}
	if err := s.sources.Operations().TestWebhook(r.Context()); err != nil {
		s.audit.record(credentialOf(r), r, action, http.StatusConflict, err.Error())
		writeProblem(w, http.StatusConflict, err.Error())
		return
	}
	s.audit.record(credentialOf(r), r, action, http.StatusOK, "sent")
	writeJSON(w, http.StatusOK, WebhookTest{v.NodesWithout(r.Context(), func(o view.Operations) bool { return o.Notifies }, "no working webhook")})
}
