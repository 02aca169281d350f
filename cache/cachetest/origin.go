// Package cachetest provides an origin for tests of the cache and its users.
package cachetest

import (
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strings"
)

// Field is a header field, identical to message.Field.
type Field = struct{ Name, Value string }

// Origin adapts a function to proxy.Origin. The function receives a net/http request with the target in
// RequestURI. It can send 1xx responses through the client trace in the request's context.
type Origin func(*http.Request) (*http.Response, error)

// Forward implements proxy.Origin.
func (o Origin) Forward(r *http.Request, _, target string, fields []Field, _ bool, early func(status int, fields []Field), _ *any) (*http.Response, []Field, error) {
	ctx := httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{Got1xxResponse: func(status int, h textproto.MIMEHeader) error {
		if early != nil {
			early(status, headerFields(h))
		}
		return nil
	}})
	out := r.WithContext(ctx)
	out.RequestURI, out.Header = target, http.Header{}
	for _, f := range fields {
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

func headerFields(h map[string][]string) []Field {
	fields := make([]Field, 0, len(h)+4)
	for name, values := range h {
		for _, value := range values {
			fields = append(fields, Field{strings.ToLower(name), value})
		}
	}
	return fields
}
