package gate

import (
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// An origin may merge trailers into headers, so a trailer must not carry what a client's header cannot.
func TestTrailersAreFilteredLikeHeaders(t *testing.T) {
	var got http.Header
	d := testListener(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		got = r.Trailer
	})
	rules := route.Fields{Set: map[string]string{"X-Role": "guest"}, Remove: []string{"X-Debug"}}
	table, err := route.NewTable([]route.Host{{Names: []string{"*"}, Origin: "o", Request: rules}})
	if err != nil {
		t.Fatal(err)
	}
	d.hooks.Match = table.Match

	names := strings.Fields(`x-checksum x-forwarded-for x_forwarded_for forwarded x-real-ip x-original-url
		x-http-method-override client-cert client_cert_chain x-request-id via x-role x_role x-debug`)
	for _, announced := range []string{"X-Checksum", strings.Join(names, ", ")} {
		s := &fakeStream{body: strings.NewReader("upload")}
		for _, name := range names {
			s.trailers = append(s.trailers, message.Field{Name: name, Value: "1"})
		}
		serveRequest(t, d, s, message.HTTP1, http.MethodPost, func(x *Exchange) {
			x.Request.HasBody = true
			x.ContentLength = -1
			x.Request.Fields = append(x.Request.Fields, message.Field{Name: "trailer", Value: announced})
		}).End()
		if want := (http.Header{"X-Checksum": {"1"}}); !reflect.DeepEqual(got, want) {
			t.Errorf("announcing %s: got the trailers %v, want %v", announced, got, want)
		}
	}
}
