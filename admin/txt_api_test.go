package admin

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

// txtStoreFake is an in-memory TXTStore.
type txtStoreFake struct{ records []TXTRecord }

func (f *txtStoreFake) Put(r TXTRecord) error {
	if !strings.HasPrefix(r.Name, "_") {
		return errors.New("no underscore")
	}
	f.records = append(f.records, r)
	return nil
}

func (f *txtStoreFake) Add(r TXTRecord) error {
	f.records = append(f.records, r)
	return nil
}

func (f *txtStoreFake) Delete(name string) (bool, error) {
	if name == "_broken.example.com" {
		return false, errors.New("broken")
	}
	n := len(f.records)
	f.records = slices.DeleteFunc(f.records, func(r TXTRecord) bool { return r.Name == name })
	return len(f.records) < n, nil
}

func (f *txtStoreFake) All() []TXTRecord { return f.records }

func TestTXTRecordsAPI(t *testing.T) {
	store := new(txtStoreFake)
	s, token, _ := newTestServer(t, &fakeNode{txtStore: store})
	auth := "Bearer " + token
	const path = "/v1/dns/txt/_acme-challenge.www.example.com"
	for _, tt := range []struct {
		method, path, body string
		code               int
		want               string
	}{
		{"GET", "/v1/dns/txt", "", 200, `"records": []`},
		{"PUT", path, `{"values": ["one", "two"], "lifetime": "1h"}`, 200, `"_acme-challenge.www.example.com"`},
		{"GET", "/v1/dns/txt", "", 200, `"two"`},
		{"PUT", path, `{"values": ["three"], "add": true, "lifetime": "1h"}`, 200, `"three"`},
		{"GET", "/v1/dns/txt", "", 200, `"two"`},
		{"PUT", "/v1/dns/txt/www.example.com", `{"values": ["one"]}`, 422, "no underscore"},
		{"PUT", path, `{"values": ["one"], "lifetime": "soon"}`, 422, "not a valid duration"},
		{"PUT", path, `{"value": "one"}`, 422, "unknown field"},
		{"PUT", path, `{"values": ["one"]} {}`, 422, "after top-level value"},
		{"PUT", path, `{"values": ["` + strings.Repeat("x", txtBodyBytesMax) + `"]}`, 422, "cannot read the body"},
		{"PUT", path, "", 422, "the body must be JSON"},
		{"DELETE", path, "", 200, `"records": []`},
		{"DELETE", path, "", 404, "no temporary TXT records"},
		{"DELETE", "/v1/dns/txt/_broken.example.com", "", 422, "broken"},
	} {
		w := s.do(testRequest{method: tt.method, path: tt.path, body: tt.body, authorization: auth})
		if w.Code != tt.code || !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("%s %s %.60s: %d %s, want %d %s", tt.method, tt.path, tt.body, w.Code, w.Body, tt.code, tt.want)
		}
		if tt.code == 200 && tt.method == "PUT" {
			if life := time.Until(store.records[0].Expires); life < 59*time.Minute || life > time.Hour {
				t.Errorf("lasts %v", life)
			}
		}
	}
	without, token, _ := newTestServer(t, &fakeNode{})
	for _, tt := range []struct{ method, path string }{{"GET", "/v1/dns/txt"}, {"PUT", path}, {"DELETE", path}} {
		if w := without.do(testRequest{method: tt.method, path: tt.path, authorization: "Bearer " + token}); w.Code != 422 || !strings.Contains(w.Body.String(), "nor its cluster serves DNS") {
			t.Errorf("%s without DNS: %d %s", tt.method, w.Code, w.Body)
		}
	}
}
