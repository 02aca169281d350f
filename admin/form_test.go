package admin

import (
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"

	"edgecdn/admin/view"
	"edgecdn/request/measure"
)

// mistakeIn returns the error response for a form, or an empty one if parse accepts it.
func mistakeIn(t *testing.T, body string, form any, parse func() error) (response problem) {
	t.Helper()
	w := httptest.NewRecorder()
	err := decodeForm(w, httptest.NewRequest("POST", "/", strings.NewReader(body)), form, "{}")
	if err == nil {
		err = parse()
	}
	if err == nil {
		return response
	}
	writeError(w, 400, err)
	if err := json.Unmarshal(w.Body.Bytes(), &response); err != nil {
		t.Fatal(err)
	}
	return response
}

func TestErrorNamesTheFieldInPlainWords(t *testing.T) {
	const chrome = "Mozilla/5.0 (Linux; Android 14; Pixel 8) AppleWebKit/537.36 (KHTML, like Gecko) " +
		"Chrome/141.0.0.0 Mobile Safari/537.36"
	const block = `{"kind": "block", "for": "1h", `
	long := strings.Repeat("a", 70_000)
	for _, test := range []struct{ body, field, want string }{
		{`{"url": " a.test/café ", "client": " 192.0.2.1 "}`, "", ""},
		{`{"url": "a.test", "client": "192.0.2.999"}`, "client", `"192.0.2.999" is not a valid address`},
		{`{"url": "a.test", "client": "192.0.2.0/24"}`, "client", "is a network: use one address"},
		{`{"url": "a.test/` + long + `"}`, "url", "is too long"},
		{`{"url": "a.test", "headers": ["Cookie: ` + long + `"]}`, "headers", "is too long"},
		{`{"url": "a.test", "headers": ["Cookie"]}`, "headers", "is not a valid header"},
		{`{"url": "a.test/` + strings.Repeat(long, 20) + `"}`, "", "a field is too long"},
		{block + `"agent": "` + chrome + `", "host": " https://a.test/ ", "client": "192.0.2.1 "}`, "", ""},
		{block + `"agent": "` + long[:5000] + `"}`, "agent", "is too long"},
		{block + `"agent": "` + strings.Repeat("<", 200) + `"}`, "agent", "is too long"},
		{block + `"client": "` + long[:5000] + `"}`, "client", "is too long"},
		{block + `"agent": "x", "client": " "}`, "client", "has only spaces"},
		{block + `"agent": "x", "except": "192.0.2.1/24"}`, "except", "has host bits set"},
		{block + `"agent": "x", "host": "a.test/shop"}`, "host", "is not a valid host"},
	} {
		var query view.ExplainQuery
		var order measure.Order
		form, parse := any(&query), func() error { _, err := query.Parse(); return err }
		if strings.HasPrefix(test.body, block) {
			form, parse = &order, func() error { _, err := order.Parse(); return err }
		}
		got := mistakeIn(t, test.body, form, parse)
		field := append(got.Errors, FieldError{})[0].Field
		isRight := strings.Contains(got.Detail, test.want) && (test.want != "") == (got.Detail != "")
		if !isRight || field != test.field || len(got.Detail) > 200 {
			t.Errorf("%.70s: got %.200q in the field %q, want %q in %q", test.body, got.Detail, field, test.want, test.field)
		}
	}
}

func TestPurgeReadsTargetsAsPeopleTypeThem(t *testing.T) {
	for body, want := range map[string]string{
		`{"urls": [" www.example.com/robots.txt "]}`:              "https://www.example.com/robots.txt",
		`{"urls": ["http://café.test/é"]}`:                        "http://xn--caf-dma.test/%C3%A9",
		`{"prefixes": ["https://a.test/é/"]}`:                     "a.test/%C3%A9",
		`{"hosts": ["https://A.test/"]}`:                          "a.test",
		`{"groups": {"host": " a.test/", "names": [" tag "]}}`:    "tag",
		`{"urls": "# new\na.test/my file.pdf\n"}`:                 "https://a.test/my%20file.pdf",
		`{"urls": "a.test/1\na.test/#2"}`:                         `urls[1]: "a.test/#2": remove the fragment`,
		`{"urls": " "}`:                                           "urls: nothing is listed",
		`{"hosts": "` + strings.Repeat("a,", formBytesMax) + `"}`: "hosts: has more than 1 MiB",
		`{"hosts": "https://a.test/shop"}`:                        `hosts[0]: "https://a.test/shop": remove the path`,
		`{"urls": []}`:                                            "urls: nothing is listed",
		`{"urls": ["/bad"]}`:                                      `urls[0]: "/bad" has no host`,
		`{"urls": ["static/app.js"]}`:                             `urls[0]: "static/app.js" is not an absolute`,
		`{"urls": ["a.test/one a.test/two"]}`:                     "urls[0]: has a space",
		`{"urls": ["a.test/` + strings.Repeat("a", 9000) + `"]}`:  "urls[0]: is longer than",
	} {
		var got string
		if p, err := decodePurge([]byte(body), func(url string) string { return url }); err != nil {
			got = err.Error()
		} else {
			got = p.Targets[0].String()
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%.60s: got %.100q, want %q", body, got, want)
		}
	}
}
