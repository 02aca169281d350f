// Package cachetest provides an origin for tests of the cache and its users.
package cachetest

import (
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strings"

	"edgecdn/request/message"
)

// Origin adapts a function to proxy.Origin. The function receives a net/http request with the target in
// RequestURI. It can send 1xx responses through the client trace in the request's context.
type Origin func(*http.Request) (*http.Response, error)

// Forward implements proxy.Origin.
func (o Origin) Forward(r message.OriginRequest) (*http.Response, []message.Field, error) {
	ctx := httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{Got1xxResponse: func(status int, h textproto.MIMEHeader) error {
		if r.OnInformational != nil {
			r.OnInformational(status, headerFields(h))
		}
		return nil
	}})
	out := r.WithContext(ctx)
	out.RequestURI, out.Header = r.Target, http.Header{}
	for _, f := range r.Fields {
		out.Header.Add(f.Name, f.Value)
	}
	resp, err := o(out)
	if err != nil {
		return nil, nil, err
	}
	respCopy := *resp // a copy, because the function may reuse its response
	respCopy.Header = nil
	return &respCopy, headerFields(resp.Header), nil
}

func headerFields(h map[string][]string) []message.Field {
	fields := make([]message.Field, 0, len(h)+4)
	for name, values := range h {
		for _, value := range values {
			fields = append(fields, message.Field{strings.ToLower(name), value})
		}
	}
	return fields
}
