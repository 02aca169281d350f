package explain

import (
	"cmp"
	"context"
	"io"
	"net/netip"

	"edgecdn/admin"
	"edgecdn/admin/view"
	"edgecdn/request/message"
)

// probeBytesMax is how much of a body a probe reads.
const probeBytesMax = 1 << 20

// Probe routes a request and sends it to its origin, bypassing the store and the other nodes.
func (ex Explainer) Probe(ctx context.Context, q view.ParsedQuery) admin.Probe {
	scheme, local := ex.listenerFor(q.Scheme, q.Authority)
	client := cmp.Or(q.Client, netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	x := ex.Server.Preview(&message.Request{
		Method: q.Method, Scheme: scheme, Authority: q.Authority, Target: q.Target, Fields: q.Fields,
		Client: netip.AddrPortFrom(client, 0), Local: local, Proto: message.HTTP1, IgnoresMeasures: true,
	})
	if x.Status != 0 {
		return admin.Probe{Status: x.Status, Detail: replyReason(x)}
	}
	result := admin.Probe{Detail: "origin " + x.Request.Route.Origin}
	resp, err := ex.Cache.FetchUncached(ctx, &x.Request)
	if err == nil {
		defer resp.Body.Close()
		result.Status = resp.StatusCode
		_, err = io.Copy(io.Discard, io.LimitReader(resp.Body, probeBytesMax))
	}
	if err != nil {
		result.Error = err.Error()
	}
	return result
}
