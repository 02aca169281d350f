package admin

// operations_api.go serves temporary measures and the test of the webhook.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"edgecdn/admin/history"
	"edgecdn/admin/view"
	"edgecdn/internal/typed"
	"edgecdn/request/measure"
)

const (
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
	// The reason for each node that is not known to apply them.
	Missing map[string]string `json:"missing"`
	// The nodes that were stopped. They get the measures when they return.
	Stopped []string `json:"stopped,omitempty"`
	// Why the ordered measure may not do what its author means.
	Warnings []string `json:"warnings,omitempty"`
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
	list.Stopped = s.sources.View().StoppedNodes()
	c := credentialOf(r)
	list.Measures = slices.DeleteFunc(set.Active(), func(m measure.Measure) bool { return !c.coversHost(m.Host) })
	for i, m := range list.Measures {
		if len(c.hosts) > 0 && m.By != c.name {
			list.Measures[i].By = view.Hidden
		}
	}
	return list
}

func (s *Server) listMeasures(w http.ResponseWriter, r *http.Request) {
	if s.viewOrError(w) != nil {
		writeJSON(w, http.StatusOK, s.measureList(r, 0))
	}
}

type measureOrder struct {
	measure.Order
	// Only check the order. The response then lists just its measure, as the node has read it.
	DryRun bool `json:"dry_run,omitempty"`
}

func (s *Server) orderMeasure(w http.ResponseWriter, r *http.Request) {
	if s.viewOrError(w) == nil {
		return
	}
	var order measureOrder
	decodeErr := decodeForm(w, r, &order, `{"kind":"block","client":"192.0.2.1","for":"1h"}`)
	m, err := order.Parse()
	c, action, status := credentialOf(r), m.String()+" for "+order.For, http.StatusBadRequest
	if order.End {
		action = "end " + m.String()
	}
	err = cmp.Or(decodeErr, err)
	if err == nil {
		m.By = c.name
		status, err = s.checkMeasure(c, m)
	} else {
		action = "order a measure"
	}
	var warnings []string
	if err == nil && !order.End {
		warnings = s.measureWarnings(w, r, m)
	}
	if err == nil && order.DryRun {
		writeJSON(w, status, MeasureList{Measures: []measure.Measure{m}, Missing: map[string]string{}, Warnings: warnings})
		return
	}
	if err == nil {
		status, err = s.putMeasure(c, m)
	}
	if err == nil {
		if s.audit.record(c, r, action, status, "done"); !order.End {
			s.sources.AddEvent(history.Measure, string(m.Kind)+" by "+c.name, strings.TrimPrefix(action, string(m.Kind)+" "))
		}
		list := s.measureList(r, confirmTimeout)
		list.Warnings = warnings
		writeJSON(w, status, list)
	} else if s.audit.record(c, r, action, status, err.Error()); status == http.StatusForbidden {
		s.forbid(w, []Scope{ScopeMeasures}, err.Error(), FieldError{"host", err.Error()})
	} else {
		writeError(w, status, err)
	}
}

func (s *Server) checkMeasure(c *credential, m measure.Measure) (status int, err error) {
	switch {
	case !c.coversHost(m.Host):
		return http.StatusForbidden, fmt.Errorf("the token %s is not valid for %s: name one of its hosts", c.name, cmp.Or(m.Host, "all hosts"))
	case m.Host != "" && !m.Expires.IsZero() && !s.sources.Operations().Serves(m.Host):
		return http.StatusNotFound, typed.Invalid("host", m.Host, "is not known: this node does not serve the host "+m.Host)
	}
	return http.StatusOK, nil
}

func (s *Server) putMeasure(c *credential, m measure.Measure) (status int, err error) {
	switch err = s.sources.Operations().Measures.Put(m, len(c.hosts) > 0); {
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
