package origin

import (
	"errors"
	"io"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"edgecdn/origin/pool"
)

func TestKindsOfFailure(t *testing.T) {
	refused := errors.New("stream error: stream ID 1; REFUSED_STREAM; received from peer")
	for _, tt := range []struct {
		err  error
		want pool.OutcomeKind
	}{
		{errorf(KindProtocol, "invalid final status 99"), pool.BadResponse},
		{&Error{Kind: KindTerminated, Err: io.EOF}, pool.NoResponse},
		{markUnsent(&Error{Kind: headerKind(refused), Err: refused}), pool.Declined},
		{markUnsent(errorf(KindRefused, "connection refused")), pool.NoConnection},
	} {
		want(t, tt.err.Error(), failureKind(tt.err), tt.want)
	}
}

// endpointState returns the state of the origin's first endpoint.
func (f *fixture) endpointState() pool.EndpointState {
	for name, p := range f.Pools() {
		if name == "o" {
			return p.State().Endpoints[0]
		}
	}
	f.t.Fatal("no pool")
	return pool.EndpointState{}
}

func TestPoolLearnsTheFault(t *testing.T) {
	silent := silentOrigin(t)
	silent.HeaderTimeout = time.Millisecond
	_, untrusted := scriptedOrigin(t, "h2")
	untrusted.CA = ""
	missing := Config{URL: "http://localhost"}
	missing.Pool.Endpoints = []pool.Endpoint{{Address: "unix:" + filepath.Join(t.TempDir(), "s")}}
	for name, tt := range map[string]struct {
		cfg  Config
		want pool.FaultKind
	}{
		"a missing socket":    {missing, pool.FaultSocketMissing},
		"an unknown CA":       {untrusted, pool.FaultCertificate},
		"no response":         {silent, pool.FaultTimeout},
		"a closed connection": {cannedOrigin(t, ""), pool.FaultClosed},
		"a short body":        {cannedOrigin(t, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort"), pool.FaultClosed},
		"a 503":               {cannedOrigin(t, "HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n"), pool.FaultStatus},
		"no HTTP":             {cannedOrigin(t, "220 mail\r\n\r\n"), pool.FaultUnknown},
	} {
		f := newFixture(t, tt.cfg)
		if resp, err := f.do(http.MethodGet, "/", nil); err == nil {
			io.Copy(io.Discard, resp.Body)
		}
		got := f.endpointState()
		want(t, name+": failures", got.Failures, 1)
		want(t, name+": the fault in "+got.LastError, got.LastFault.Kind, tt.want)
	}
}
