package gate

// early.go handles requests that arrive before their TLS handshake is complete (0-RTT, RFC 8470). Such a request may
// be a replay, and its address may be forged. So it gets a hit that anybody may get, or it waits for the handshake,
// which a replay never completes.

// decideEarly is decideRouted for a request in early data. It uses up no rate limit and takes no handler.
func (x *Exchange) decideEarly() Decision {
	if !x.isOpenToAll() || x.endsPrefetchOffer() || x.listener.Memory.IsLow() {
		return AwaitHandshake
	}
	if _, refused := x.checkAccess(); refused {
		return SendReply
	}
	if !x.lookUp() {
		return AwaitHandshake
	}
	return SendHit
}

// isOpenToAll reports whether checkAccess needs neither the client's address nor its credentials.
func (x *Exchange) isOpenToAll() bool {
	req := &x.Request
	rt := req.Route
	if rt.Access != nil || rt.Credentials.Required() || rt.ClientCA != "" || req.Guarded {
		return false
	}
	return !req.HasField("authorization")
}

// ResumeAfterHandshake continues with a request in early data for which Decide has not returned SendHit.
func (x *Exchange) ResumeAfterHandshake() Decision {
	x.Request.EarlyData = false
	x.noteServiceWorker()
	if x.Reply.Status != 0 {
		return SendReply
	}
	return x.decideRouted()
}

// isUnproven reports whether the request has got no response, and may have been a replay.
func (x *Exchange) isUnproven() bool { return x.Request.EarlyData && !x.Request.Outcome.Hit }

// wasEarlyAtProxy reports whether a proxy in front of this node received the request as early data.
func (x *Exchange) wasEarlyAtProxy() bool { return x.Request.FieldIs("early-data", "1") }
