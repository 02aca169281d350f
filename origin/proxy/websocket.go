package proxy

// websocket.go relays a WebSocket, or another Upgrade protocol that the route allows. The origin request
// uses HTTP/1.1 (RFC 6455 4), whatever the client's version.

import (
	"context"
	"crypto/rand"
	"crypto/sha1"
	"encoding/base64"
	"io"
	"net/http"
	"strings"
	"time"

	"edgecdn/internal/reason"
	"edgecdn/request/message"
	"edgecdn/request/relay"
)

func (x *Responder) serveUpgrade() {
	x.r.Outcome = message.Outcome{Fwd: message.FwdBypass, Detail: reason.Upgrade}
	protocol, _ := x.r.Field("upgrade")
	ctx, cancel := context.WithCancel(x.httpReq.Context())
	defer cancel()
	defer context.AfterFunc(x.proxy.backgroundCtx, cancel)()
	out := x.proxy.newRequest(ctx, x.r, true)
	out.Fields = append(out.Fields, message.Field{"connection", "Upgrade"}, message.Field{"upgrade", protocol})
	key := ""
	if x.r.Proto != message.HTTP1 { // HTTP/2 and HTTP/3 clients send no key (RFC 8441 5)
		key = newSocketKey()
		out.Fields = message.Set(out.Fields, "sec-websocket-key", key)
	}
	resp, fields, err := x.proxy.fetchWithRouteRules(&out)
	if err != nil {
		x.proxy.stats.FetchErrors.Add(1)
		x.FailFetch(err)
		return
	}
	defer func() { _ = resp.Body.Close() }() // the exchange has ended
	origin, open := resp.Body.(io.ReadWriteCloser)
	switched, _ := message.Get(fields, "upgrade")
	accept, _ := message.Get(fields, "sec-websocket-accept")
	_, sized := message.Get(fields, "content-length")
	fields = x.proxy.responseFields(resp, fields, time.Now())
	switch {
	case resp.StatusCode/100 == 2 && x.r.Proto != message.HTTP1: // the client would mistake it for an open socket
		x.Fail(http.StatusBadGateway, "http_upgrade_failed", "the origin did not switch protocols")
	case resp.StatusCode != http.StatusSwitchingProtocols:
		x.Relay(&Response{Response: resp, Fields: fields, HasLength: sized})
	case !open || !strings.EqualFold(switched, protocol):
		x.Fail(http.StatusBadGateway, "http_upgrade_failed", "the origin switched to a protocol that was not requested")
	case x.r.Proto == message.HTTP1:
		x.setAffinityCookie(resp)
		x.tunnel(ctx, origin, append(fields, message.Field{"connection", "Upgrade"}, message.Field{"upgrade", protocol}))
	case accept != socketAccept(key):
		x.Fail(http.StatusBadGateway, "http_upgrade_failed", "the origin sent a wrong Sec-WebSocket-Accept")
	default:
		x.setAffinityCookie(resp)
		x.tunnel(ctx, origin, message.Drop(fields, "sec-websocket-accept"))
	}
}

func isWebSocket(protocol string) bool { return strings.EqualFold(protocol, "websocket") }

func newSocketKey() string {
	var nonce [16]byte
	_, _ = rand.Read(nonce[:]) // never fails
	return base64.StdEncoding.EncodeToString(nonce[:])
}

// socketAccept returns the Sec-WebSocket-Accept for a key (RFC 6455 4.2.2).
func socketAccept(key string) string {
	sum := sha1.Sum([]byte(key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
	return base64.StdEncoding.EncodeToString(sum[:])
}

// tunnel opens the client's socket and copies both ways until it ends.
func (x *Responder) tunnel(ctx context.Context, origin io.ReadWriteCloser, fields []message.Field) {
	kind, copyBothWays := relay.Tunnel, relay.CopyTunnel
	if protocol, _ := x.r.Field("upgrade"); isWebSocket(protocol) {
		kind, copyBothWays = relay.WebSocket, relay.CopySocket
	}
	drain, ok := x.beginLongLived(kind)
	if !ok {
		return
	}
	x.WriteHeader(http.StatusSwitchingProtocols, append(fields, x.proxy.CacheStatus(x.r)))
	client, err := x.r.Server.Socket()
	if err != nil {
		x.AbortOnDisconnect()
	}
	copyBothWays(ctx, drain, client, origin)
}
