package main

// viewer.go measures how much an open dashboard adds to the cost of a hit.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// dashboardStreams are the event streams that the dashboard reads on its busiest screen, Requests.
var dashboardStreams = []string{
	"/v1/live?lists=fetches,requests,bytes,errors,reasons,clients,agents,referrers",
	"/v1/tail?recent=15&follow=15",
}

func dashboardViewerTopic(s *suite) *benchmarkTopic {
	ended := make(chan error, len(dashboardStreams))
	watched := func(ctx context.Context) (*server, error) {
		edge, err := s.newEdge(ctx)
		if err != nil {
			return nil, err
		}
		edge.name = "edge with a viewer"
		for _, path := range dashboardStreams {
			go func() { ended <- fmt.Errorf("%s ended: %w", path, edge.readEventStream(ctx, path)) }()
		}
		return edge, nil
	}
	return &benchmarkTopic{
		name: "viewer", title: "Hits while the dashboard is open",
		description:  "wrk, 32 connections, no TLS. The viewer reads both event streams of the Requests screen.",
		extraServers: []serverStarter{watched, s.newEdge}, rows: rowsBySize(32, 0)[:1], prepare: preparePlainHTTP,
		load: func(ctx context.Context, s *suite, target *server, r *row, d time.Duration) (int64, error) {
			n, err := loadWrk(ctx, s, target, r, d)
			if len(ended) > 0 {
				err = <-ended
			}
			return n, err
		},
	}
}

// readEventStream reads an event stream until the node is stopped, and returns why it ended.
func (srv *server) readEventStream(ctx context.Context, path string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+srv.adminAddr+path, nil)
	if err != nil {
		return err
	}
	req.Header = http.Header{"Authorization": {"Bearer " + srv.token}, "Accept": {"text/event-stream"}}
	resp, err := client.Transport.RoundTrip(req) // bypasses the client's timeout
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return cmp.Or(err, errors.New(resp.Status))
}
