package view

// Queries between nodes are JSON over HTTP/1.1, on connections of their own so that they
// never delay a purge. A node ignores fields that it does not know.

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// Protocol is the ALPN name of the connections.
const Protocol = "edge-view/1"

const (
	queryTimeout   = 1500 * time.Millisecond
	idleTimeout    = time.Minute
	connectionsMax = 8  // to each node
	answeringMax   = 64 // concurrent queries from all nodes
	queryBytesMax  = 512 << 10
	answerBytesMax = 8 << 20
)

// query names the parts of an answer that are wanted.
type query struct {
	Problems bool           `json:",omitempty"`
	Overview *OverviewQuery `json:",omitempty"`
	Tail     *tailQuery     `json:",omitempty"`
	Explain  *ExplainQuery  `json:",omitempty"`
}

type answer struct {
	Member `json:"-"` // who gave it, or why there is none

	Problems    []Problem        `json:",omitempty"`
	Traffic     *traffic         `json:",omitempty"`
	State       *State           `json:",omitempty"`
	Endpoints   []Endpoint       `json:",omitempty"`
	Top         map[string][]Row `json:",omitempty"`
	Tail        tailAnswer       `json:",omitzero"`
	Explanation NodeExplanation  `json:",omitzero"`
}

// answer answers for this node.
func (v *View) answer(q *query) (a answer) {
	if q.Problems {
		a.Problems = MergeProblems(v.cfg.Problems())
	}
	if q.Overview != nil {
		state, endpoints := v.cfg.State()
		a.Traffic, a.State, a.Endpoints = v.history.traffic(), &state, first(endpoints, endpointsShown)
		a.Top = map[string][]Row{}
		for list, name := range ListNames {
			if slices.Contains(q.Overview.Lists, name) {
				a.Top[name] = v.topRowsOf(list, q.Overview.Host)
			}
		}
	}
	if q.Tail != nil {
		if a.Tail = v.answerTail(q.Tail); a.Tail.Refused {
			v.stats.Refused.Add(1)
		}
	}
	if q.Explain != nil {
		a.Explanation = v.explainHere(*q.Explain)
	}
	return a
}

// ask returns an answer for each member. Those that give none in time have Missing set.
func (v *View) ask(ctx context.Context, members []Member, q *query) []answer {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	answers := make([]answer, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if answers[i].Member = m; m.Self || m.Missing != "" {
			continue
		}
		wg.Go(func() {
			if v.askNode(ctx, m.Name, q, &answers[i]) != nil {
				v.stats.Unanswered.Add(1)
				m.Missing = "no answer"
				answers[i] = answer{Member: m}
			}
		})
	}
	if i := slices.IndexFunc(members, func(m Member) bool { return m.Self }); i >= 0 {
		answers[i] = v.answer(q)
		answers[i].Member = members[i]
	}
	wg.Wait()
	return answers
}

func (v *View) askNode(ctx context.Context, node string, q *query, a *answer) error {
	body, err := json.Marshal(q)
	if err != nil {
		return err
	}
	// In hexadecimal, since a node's name need not be a host name.
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+hex.EncodeToString([]byte(node))+"/", bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := v.client.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	if body, err = io.ReadAll(io.LimitReader(resp.Body, answerBytesMax)); err != nil {
		return err
	}
	return json.Unmarshal(body, a)
}

func (v *View) dial(ctx context.Context, _, address string) (net.Conn, error) {
	node, err := hex.DecodeString(strings.TrimSuffix(address, ":80"))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 4*queryTimeout) // a late connection serves the next query
	defer cancel()
	return v.cfg.Dial(ctx, string(node))
}

// Serve answers the queries of other nodes until the listener is closed. The listener must
// accept members of the cluster only.
func (v *View) Serve(listener net.Listener) {
	server := &http.Server{Handler: http.HandlerFunc(v.serveQuery), ReadTimeout: 4 * queryTimeout, WriteTimeout: 4 * queryTimeout, IdleTimeout: idleTimeout}
	_ = server.Serve(listener) // always an error: the listener was closed
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	if server.Shutdown(ctx) != nil { // answers read the store, which is closed next
		_ = server.Close()
	}
}

func (v *View) serveQuery(w http.ResponseWriter, r *http.Request) {
	select {
	case v.answering <- struct{}{}:
		defer func() { <-v.answering }()
	default:
		v.stats.Refused.Add(1)
		http.Error(w, "concurrency limit reached", http.StatusServiceUnavailable)
		return
	}
	var q query
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, queryBytesMax)).Decode(&q); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	_ = json.NewEncoder(w).Encode(v.answer(&q)) // the other node counts a failure
}
