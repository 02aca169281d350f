package gate

// record.go gives the access log the values of an exchange.

import (
	"cmp"
	"time"

	"edgecdn/internal/trace"
	"edgecdn/request/message"
	"edgecdn/server/accesslog"
)

// statusClientLeft is logged if the client left before the response header, as nginx does. It is not counted as 4xx.
const statusClientLeft = 499

// writeLog logs an exchange that has ended.
func (x *Exchange) writeLog(log *accesslog.Log, took time.Duration) {
	if log.IsOff() {
		return
	}
	x.logRecord = x.record(took)
	if log.IsJSON() {
		x.logRecord.Node, x.logRecord.Country = x.listener.hooks.Node, x.country()
	}
	x.logLine = log.Write(&x.logRecord, x.logLine)
}

func (x *Exchange) record(took time.Duration) accesslog.Record {
	r := accesslog.Record{
		Time: x.start, Client: x.Request.Client, Method: x.Request.Method, Scheme: x.Request.Scheme,
		Host: x.LoggedHost(), Target: x.LoggedTarget(), Version: x.Version(), Status: cmp.Or(x.Status, statusClientLeft),
		Bytes: x.BodyBytesWritten, Duration: took, TimeToFirstByte: x.TimeToFirstByte, Outcome: &x.Request.Outcome, Aborted: x.Aborted, RefusalReason: x.RefusalReason,
	}
	if rt := x.Request.Route; rt != nil {
		r.Route, r.RoutePattern = rt.Host, rt.Pattern
	}
	r.UserAgent, _ = x.Request.Field("user-agent")
	r.Prefetch = x.Request.Speculative
	r.Referer = x.LoggedReferer()
	r.RequestID, r.Trace = x.ID(), x.Request.Trace
	if parent, ok := x.Request.Field("traceparent"); ok {
		r.TraceID = trace.ParentID(parent)
	}
	return r
}

// country returns the client's country, which a rule may have looked up already.
func (x *Exchange) country() string {
	if lookup := x.listener.hooks.LogCountry; x.Request.Country == "" && lookup != nil {
		return lookup(x.Request.Client.Addr().Unmap())
	}
	return x.Request.Country
}

// Version returns the protocol, such as "HTTP/1.1".
func (x *Exchange) Version() string {
	switch {
	case x.Request.Proto == message.HTTP2:
		return "HTTP/2.0"
	case x.Request.Proto == message.HTTP3:
		return "HTTP/3.0"
	case x.HTTP10:
		return "HTTP/1.0"
	}
	return "HTTP/1.1"
}
