package gate

// grpcweb.go translates between gRPC-Web and gRPC, for routes with grpc_web. From here on
// the request is a native call, with the limits, errors and logging of one.

import (
	"encoding/base64"
	"net/http"
	"slices"
	"strings"

	"edgecdn/request/message"
	"edgecdn/request/relay"
)

// preflightMaxAge is the longest Access-Control-Max-Age that Chromium accepts, in seconds.
const preflightMaxAge = "7200"

// grpcWebCall holds the state for translating one gRPC-Web call.
type grpcWebCall struct {
	base64Request, base64Response bool            // whether the request and the response use base64
	corsHeaders                   []message.Field // nil if the page's origin is not allowed
}

// beginGRPCWeb converts a gRPC-Web call to a native one, or responds to its CORS preflight. It runs
// before the access checks, because a preflight has no credentials.
func (x *Exchange) beginGRPCWeb() (responded bool) {
	req := &x.Request
	if req.Method == http.MethodOptions {
		return x.servePreflight()
	}
	contentType, _ := req.Field("content-type")
	native, text := relay.FromWebType(contentType)
	if req.Method != http.MethodPost || native == "" {
		return false
	}
	accept, _ := req.Field("accept")
	_, acceptsText := relay.FromWebType(accept)
	x.grpcWeb = &grpcWebCall{base64Request: text, base64Response: text || acceptsText, corsHeaders: corsFields(req)}
	req.Fields = slices.DeleteFunc(req.Fields, func(f message.Field) bool {
		return f.Name == "content-type" || f.Name == "accept-encoding" // a trailer frame cannot follow a compressed body
	})
	req.Fields = append(req.Fields, message.Field{Name: "content-type", Value: native})
	return false
}

// servePreflight responds to a CORS preflight only if it is for gRPC-Web, whose clients send
// X-Grpc-Web. The route may also carry other APIs, whose CORS is left to the origin server.
func (x *Exchange) servePreflight() (responded bool) {
	headers, _ := x.Request.Field("access-control-request-headers")
	if !hasToken([]string{headers}, "x-grpc-web") {
		return false
	}
	cors := corsFields(&x.Request)
	if cors == nil {
		x.listener.stats.Denied.Add(1)
		x.Refuse(http.StatusForbidden, "the page's origin is not in grpc_web.allow")
		return true
	}
	x.Status, x.Reply.Status = http.StatusNoContent, http.StatusNoContent
	x.Reply.Fields = append(append(x.Reply.Fields, cors...),
		message.Field{Name: "access-control-allow-methods", Value: http.MethodPost},
		message.Field{Name: "access-control-allow-headers", Value: strings.Clone(headers)},
		message.Field{Name: "access-control-max-age", Value: preflightMaxAge})
	return true
}

func corsFields(req *message.Request) []message.Field {
	origin, _ := req.Field("origin")
	allowed := req.Route.GRPCWeb.AllowOrigin(origin)
	if allowed == "" {
		return nil
	}
	fields := []message.Field{{Name: "access-control-allow-origin", Value: allowed}, {Name: "vary", Value: "origin"}}
	if req.Route.GRPCWeb.Credentials {
		fields = append(fields, message.Field{Name: "access-control-allow-credentials", Value: "true"})
	}
	return fields
}

// translateHeader converts response headers to gRPC-Web, and reports whether the response is gRPC. It
// replaces any CORS headers with the route's.
func (c *grpcWebCall) translateHeader(fields []message.Field) (out []message.Field, grpc bool) {
	var names []string
	for _, f := range fields {
		if web := relay.ToWebType(f.Value, c.base64Response); f.Name == "content-type" && web != "" {
			f.Value, grpc = web, true
		}
		if !strings.HasPrefix(f.Name, "access-control-") {
			out, names = append(out, f), append(names, f.Name)
		}
	}
	if c.corsHeaders != nil { // any field may be metadata, and "*" does not work with credentials
		out = append(append(out, c.corsHeaders...), message.Field{Name: "access-control-expose-headers", Value: strings.Join(slices.Compact(names), ", ")})
	}
	return out, grpc
}

// grpcWebStream sends a gRPC response as gRPC-Web. It leaves the body of any other response unchanged.
type grpcWebStream struct {
	Stream
	call           *grpcWebCall
	isGRPCResponse bool
}

func (s *grpcWebStream) Head(status int, fields []message.Field, framing Framing) error {
	if fields, s.isGRPCResponse = s.call.translateHeader(fields); s.isGRPCResponse {
		framing.Length, framing.Trailers = -1, false
	}
	return s.Stream.Head(status, fields, framing)
}

func (s *grpcWebStream) Write(p []byte) (int, error) {
	if !s.isGRPCResponse || !s.call.base64Response {
		return s.Stream.Write(p)
	}
	if _, err := s.Stream.Write(base64.StdEncoding.AppendEncode(nil, p)); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (s *grpcWebStream) End(trailers []message.Field) error {
	if s.isGRPCResponse && len(trailers) > 0 {
		if _, err := s.Write(relay.TrailerFrame(trailers)); err != nil {
			return err
		}
	}
	return s.Stream.End(nil)
}
