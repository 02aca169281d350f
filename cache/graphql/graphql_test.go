package graphql

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
)

// parse parses request as a URL query if it starts with "?", and as a POST body otherwise.
func parse(request string) (Query, error) {
	if query, ok := strings.CutPrefix(request, "?"); ok {
		return ParseGet(query)
	}
	return ParsePost([]byte(request))
}

func get(document string) string { return "?query=" + url.QueryEscape(document) }

func persistedQueryRequest(document string) string {
	return `{"persistedQuery":{"version":1,"sha256Hash":"` + digest([]byte(document)) + `"}}`
}

// The requests in each row share a key, and different rows have different keys.
func TestKeys(t *testing.T) {
	rows := map[string]int{}
	for i, row := range [][]string{
		{get("{a b}"), get("{\r\n\ta, # mutation \"\r\n b }#"), `{"query":"{ a,b }"}`, get("{a b}") + "&variables={}&operationName=",
			`{ "variables": null, "operationName": null, "extensions": {}, "query": "{\u0061 b}" }`},
		{get("{ab}")},
		{get("{b a}")},
		{get("{a b}") + "&operationName=A"},
		{get("{a b}") + `&extensions={"x":1,"y":[2]}`},
		{get("{a b}") + `&variables={"x":1,"y":[2]}`, `{"query":"{a b}","variables":{"y": [ 2 ], "x": 1}}`},
		{get("{a b}") + `&variables={"x":9007199254740992}`},
		{get("{a b}") + `&variables={"x":9007199254740993}`},
		{get("{a b}") + `&variables={"order":{"a":1,"b":1}}`},
		{get("{a b}") + `&variables={"order":{"b":1,"a":1}}`},
		{get("{a b}") + `&variables={"x":null}`},
		{get(`{a(s:"x, \" #y")}`), get(`{ a (s: "x, \" #y") }`)},
		{get(`{a(s:"x, \"  #y")}`)},
		{get(`{a(s:"""x " \""" y""")}`)},
		{get(`{a(s:"""x " \"""  y""")}`)},
		{get(`{a(n:[1 -2e+3])}`), get(`{a(n:[1,-2e+3])}`)},
		{get(`{a(n:[1-2e+3])}`)},
		{get(`query mutation($a:I={b:1}){mutation...F}fragment F on Q{b}`), get(`query mutation($a: I = {b: 1}) { mutation ... F } fragment F on Q { b }`)},
		{"?extensions=" + persistedQueryRequest("{a b}"), `{"query":"{a b}","extensions":` + persistedQueryRequest("{a b}") + `}`,
			`{"query":"{a b}","extensions":` + strings.TrimSuffix(persistedQueryRequest("{a b}"), "}}") + `,"miss":true}}}`},
		{"?documentId=" + digest([]byte("{a b}"))},
	} {
		for k, request := range row {
			q, err := parse(request)
			if err != nil {
				t.Fatalf("%s: %v", request, err)
			}
			if other, known := rows[q.Key]; known != (k > 0) || known && other != i {
				t.Errorf("%s in row %d: key known: %v, from row %d", request, i, known, other)
			}
			rows[q.Key] = i
		}
	}
}

func TestRequestsWithoutKey(t *testing.T) {
	for want, requests := range map[error][]string{
		ErrNotQuery: {
			get("mutation{a}"), get("#query\nsubscription{a}"), get("query A{a} mutation B{b}"), get(`"about" mutation{a}`),
			get("{...@defer{a}}"), get("query @ live{a}"), get("mutation{a}") + "&extensions=" + persistedQueryRequest("mutation{a}"),
		},
		ErrInvalid: {
			"", "null", "{}", `[{"query":"{a}"}]`, `{"query":"{a}"}{}`, `{"query":1}`, `{"query":"{a}","query":"{b}"}`,
			`{"query":"{a}","Query":"{b}"}`, `{"query":"{a}","variables":"{}"}`, `{"query":"{a}","variables":{"x":1,"x":2}}`,
			`{"query":"{a}","variables":{"x":{"y":1,"y":2}}}`, `{"query":"{a}","variables":{"x":"\ud800"}}`,
			get("{a}") + `&variables={"x":"%ff"}`, get("{a}") + "&operationName=%ff",
			`{"query":"{a(s:\"\ud800\")}"}`, get("{a(s:\"\xff\")}"), get("{a}") + "&query={b}", "?query={a};x", "?query={a}#x",
			get("{a}") + "&documentId=1", get("{a}") + "&extensions=" + persistedQueryRequest("{b}"), `?extensions={"persistedQuery":{}}`,
			get(" "), get("{a"), get("query){(a}"), get(`{a(s:"x)}`), get(`{a(s:"\`), get(`{a(s:"""x")}`), get("{a#\rb\n}"), get("{a#\u2028b\n}"),
		},
	} {
		for _, request := range requests {
			if _, err := parse(request); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", request, err, want)
			}
		}
	}
}

func TestSplitParameters(t *testing.T) {
	own, others := SplitParameters("a=1&%71uery=x&Query=y&variables&%zz")
	if own != "%71uery=x&variables" || others != "a=1&Query=y&%zz" {
		t.Errorf("%q and %q", own, others)
	}
}

func TestReadResult(t *testing.T) {
	types, ok := ReadResult([]byte(`{"errors":[],"data":{"errors":[{"__typename" : "User"},{"__typename":"Post"},{"__typename":"Post"}],
		"text":"\"__typename\":\"Quoted\"","json":{"__typename":"two words"}}}`))
	if !ok || !slices.Equal(types, []string{"Post", "User"}) {
		t.Errorf("%q, %v", types, ok)
	}
	for _, body := range []string{``, `{}`, `{"data":null}`, `{"data":{}`, `{"data":{},"errors":[{"message":"x"}]}`, `{"data":{},"errors":"x"}`} {
		if _, ok := ReadResult([]byte(body)); ok {
			t.Errorf("%s counts as a result without errors", body)
		}
	}
}

func TestHashesAreBounded(t *testing.T) {
	var h Hashes
	for i := range hashesMax + 2 {
		if hash := fmt.Sprint(i); h.Has(hash) || h.Add(hash) != (i >= hashesMax) || h.Add(hash) || !h.Has(hash) {
			t.Fatal("wrong at", i)
		}
	}
	if len(h.set) != hashesMax {
		t.Error(len(h.set), "hashes")
	}
}

func FuzzNormalise(f *testing.F) {
	f.Add("query A($a: [Int] = [1, -2.5]) { a(s: \"x\\\"\", b: \"\"\"y\"\"\") ...F # c\n }")
	f.Fuzz(func(t *testing.T, document string) {
		once, err := normalise(document)
		if twice, _ := normalise(once); err == nil && twice != once {
			t.Errorf("%q becomes %q", once, twice)
		}
	})
}
