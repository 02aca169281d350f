package proxy

import (
	"context"
	"net/http"
	"slices"
	"time"

	"edgecdn/request/message"
)

// Subrequest sends a GET without a body for path to the origin of r, and returns the headers
// of a 2xx response. edit changes the headers that would be sent for r itself. Any other
// response, or an error, is written to w with Cache-Control: no-store, and ok is false.
func (p *Proxy) Subrequest(ctx context.Context, w http.ResponseWriter, r *message.Request, path string, edit func([]message.Field) []message.Field) (fields []message.Field, ok bool) {
	out := p.newRequest(ctx, r, true)
	out.SkipTry = true // the try list could turn a 403 into a 200 for another page
	out.Method, out.Target, out.Fields = http.MethodGet, path, edit(out.Fields)
	x := &Responder{proxy: p, w: w, httpReq: out.Request, r: r}
	if p.IsForwardingLoop(r) {
		x.failLoop()
		return nil, false
	}
	sent := time.Now()
	resp, fields, err := p.fetchWithRouteRules(&out)
	switch {
	case err != nil:
		p.stats.FetchErrors.Add(1)
		x.FailFetch(err)
	case resp.StatusCode/100 != 2:
		got := p.Receive(r, resp, fields, sent)
		got.Fields = message.Set(got.Fields, "cache-control", "no-store")
		if cookie := resp.Header.Get(message.AffinityHeader); cookie != "" { // the refusal may start a session
			w.Header().Add("Set-Cookie", cookie) // not r.SetCookies: r is a copy of the client's request
		}
		x.Relay(&got)
	default:
		defer discardResponse(resp)
		return slices.Clone(fields), true
	}
	return nil, false
}
