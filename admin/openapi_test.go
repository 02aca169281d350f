package admin

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.uber.org/goleak"
)

// contract checks the requests and responses of these tests against the OpenAPI document.
var contract = newContract()

func TestMain(m *testing.M) { goleak.VerifyTestMain(contractRunner{m}) }

// contractRunner runs the tests and fails if a request or response violated the document. If all tests
// ran, it also fails for each documented response that no test produced.
type contractRunner struct{ *testing.M }

func (m contractRunner) Run() int {
	code := m.M.Run()
	contract.mu.Lock()
	defer contract.mu.Unlock()
	problems := slices.Clone(contract.violations)
	if all := flag.Lookup("test.run").Value.String() == "" && flag.Lookup("test.skip").Value.String() == "" &&
		flag.Lookup("test.list").Value.String() == "" && flag.Lookup("test.fuzz").Value.String() == ""; all {
		for _, at := range contract.documentedResponses() {
			if !contract.seenResponses[at] {
				problems = append(problems, "documented, and seen in no test: "+at)
			}
		}
	}
	for _, p := range problems {
		fmt.Fprintln(os.Stderr, "openapi.json:", p)
		code = 1
	}
	return code
}

type apiContract struct {
	mu            sync.Mutex
	document      map[string]any
	compiler      *jsonschema.Compiler
	seenResponses map[string]bool // keys such as "get /v1/status 200"
	violations    []string
}

const contractURL = "file:///openapi.json"

func newContract() *apiContract {
	parsed, err := jsonschema.UnmarshalJSON(bytes.NewReader(openapiDocument))
	if err != nil {
		panic(err)
	}
	c := &apiContract{document: parsed.(map[string]any), compiler: jsonschema.NewCompiler(), seenResponses: map[string]bool{}}
	c.compiler.AssertFormat()
	if err := c.compiler.AddResource(contractURL, parsed); err != nil {
		panic(err)
	}
	return c
}

// lookup returns the object at the path keys and its JSON pointer. It follows $ref.
func (c *apiContract) lookup(keys ...string) (value map[string]any, pointer string) {
	value = c.document
	for _, key := range keys {
		next, ok := value[key].(map[string]any)
		if !ok {
			return nil, ""
		}
		pointer += "/" + strings.NewReplacer("~", "~0", "/", "~1").Replace(key)
		if ref, ok := next["$ref"].(string); ok {
			pointer = strings.TrimPrefix(ref, "#")
			next, _ = c.lookup(strings.Split(pointer[1:], "/")...)
		}
		value = next
	}
	return value, pointer
}

func (c *apiContract) documentedResponses() (all []string) {
	paths, _ := c.lookup("paths")
	for path := range paths {
		operations, _ := c.lookup("paths", path)
		for method := range operations {
			responses, _ := c.lookup("paths", path, method, "responses")
			for status := range responses {
				all = append(all, method+" "+path+" "+status)
			}
		}
	}
	slices.Sort(all)
	return all
}

// pathTemplateFor returns the documented path template that matches path, preferring an exact match.
func (c *apiContract) pathTemplateFor(path string) string {
	paths, _ := c.lookup("paths")
	if _, ok := paths[path]; ok {
		return path
	}
	for _, template := range slices.Sorted(maps.Keys(paths)) {
		if slices.EqualFunc(strings.Split(template, "/"), strings.Split(path, "/"), func(want, got string) bool {
			return want == got || strings.HasPrefix(want, "{") && got != ""
		}) {
			return template
		}
	}
	return ""
}

// recordIfInvalid records a violation if the request or response does not match the document.
func (c *apiContract) recordIfInvalid(r *http.Request, body string, w *httptest.ResponseRecorder) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.verify(r, body, w); err != nil {
		c.violations = append(c.violations, fmt.Sprintf("%s %s: %d: %v\n%s", r.Method, r.RequestURI, w.Code, err, w.Body))
	}
}

func (c *apiContract) verify(r *http.Request, body string, w *httptest.ResponseRecorder) error {
	problem := w.Header().Get("Content-Type") == "application/problem+json"
	if problem {
		if err := c.validate("/components/schemas/Problem", w.Body.Bytes()); err != nil {
			return err
		}
	}
	if r.Method == methodPurge {
		if !problem {
			return c.validate("/components/schemas/Receipt", w.Body.Bytes())
		}
		return nil
	}
	method, path := strings.ToLower(r.Method), c.pathTemplateFor(r.URL.Path)
	if method == "head" {
		method = "get"
	}
	operations, _ := c.lookup("paths", path)
	if _, ok := operations[method]; !ok || path == "" {
		// An undocumented path or method must be rejected.
		if want := map[bool][]int{true: {401, 421, 429, 404}, false: {401, 421, 429, 405}}[path == ""]; !slices.Contains(want, w.Code) {
			return fmt.Errorf("an exchange that is not documented")
		}
		return nil
	}
	status := fmt.Sprint(w.Code)
	response, pointer := c.lookup("paths", path, method, "responses", status)
	if response == nil {
		return fmt.Errorf("a status that is not documented for %s %s", method, path)
	}
	c.seenResponses[method+" "+path+" "+status] = true
	headers, _ := response["headers"].(map[string]any)
	for name := range headers {
		if w.Header().Get(name) == "" {
			return fmt.Errorf("no field %s", name)
		}
	}
	if err := c.verifyRequest(method, path, body, w.Code); err != nil && r.Header.Get("Content-Type") != "application/x-tar" {
		return err
	}
	media, _, _ := strings.Cut(w.Header().Get("Content-Type"), ";")
	content, _ := response["content"].(map[string]any)
	described, ok := content[media].(map[string]any)
	switch {
	case content["*/*"] != nil:
		return nil
	case !ok:
		return fmt.Errorf("Content-Type %q is not documented", media)
	case described["schema"] == nil || !strings.HasSuffix(media, "json") || r.Method == http.MethodHead:
		return nil
	}
	return c.validate(pointer+"/content/"+strings.ReplaceAll(media, "/", "~1")+"/schema", w.Body.Bytes())
}

// verifyRequest checks that an accepted request body matches its schema.
func (c *apiContract) verifyRequest(method, path, body string, status int) error {
	schema, pointer := c.lookup("paths", path, method, "requestBody", "content", "application/json", "schema")
	if schema == nil || status >= 300 {
		return nil
	}
	return c.validate(pointer, []byte(body))
}

func (c *apiContract) validate(pointer string, text []byte) error {
	schema, err := c.compiler.Compile(contractURL + "#" + pointer)
	if err != nil {
		return err
	}
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return err
	}
	return schema.Validate(value)
}

// The OpenAPI document and the route table must list the same endpoints with the same scopes.
func TestOpenAPIMatchesEndpoints(t *testing.T) {
	s, token, _ := newTestServer(t, &fakeNode{})
	var inTable []string
	for _, e := range s.endpoints() {
		method := strings.ToLower(e.method)
		e.path = strings.TrimSuffix(e.path, "{$}")
		inTable = append(inTable, method+" "+e.path)
		operation, _ := contract.lookup("paths", e.path, method)
		var scopes []Scope
		for _, scope := range toList(operation["x-scopes"]) {
			scopes = append(scopes, Scope(fmt.Sprint(scope)))
		}
		if !slices.Equal(scopes, e.scopes) {
			t.Errorf("%s %s: the document says scopes %v, the table %v", e.method, e.path, scopes, e.scopes)
		}
		if security, open := operation["security"]; open != e.public || open && len(toList(security)) > 0 {
			t.Errorf("%s %s: open %v, the document says %v", e.method, e.path, e.public, security)
		}
	}
	var inDocument []string
	for _, at := range contract.documentedResponses() {
		at = at[:strings.LastIndexByte(at, ' ')]
		if at != "get /debug/pprof/{profile}" && !slices.Contains(inDocument, at) { // served by the /debug/pprof/ endpoint
			inDocument = append(inDocument, at)
		}
	}
	slices.Sort(inTable)
	slices.Sort(inDocument)
	if !slices.Equal(inTable, inDocument) {
		t.Errorf("the table has\n%q, the document\n%q", inTable, inDocument)
	}
	w := s.do(testRequest{path: "/v1/openapi.json", authorization: "Bearer " + token})
	if w.Code != 200 || !json.Valid(w.Body.Bytes()) || !bytes.Equal(w.Body.Bytes(), openapiDocument) {
		t.Errorf("served: %d", w.Code)
	}
}

func toList(v any) []any {
	list, _ := v.([]any)
	return list
}

func TestContractDetectsViolations(t *testing.T) {
	exchange := func(path string, status int, media, body string) error {
		w := httptest.NewRecorder()
		w.Header().Set("Content-Type", media)
		w.WriteHeader(status)
		w.WriteString(body)
		c := newContract()
		return c.verify(httptest.NewRequest("GET", path, nil), "", w)
	}
	for _, tt := range []struct {
		name, path string
		status     int
		media      string
		body       string
		want       string
	}{
		{"as documented", "/healthz", 200, "application/json", `{"alive":true}`, ""},
		{"another status", "/healthz", 201, "application/json", `{"alive":true}`, "status that is not documented"},
		{"a field more", "/healthz", 200, "application/json", `{"alive":true,"x":1}`, "additional"},
		{"a field less", "/healthz", 200, "application/json", `{}`, "missing"},
		{"another value", "/healthz", 200, "application/json", `{"alive":false}`, "must be true"},
		{"another media type", "/healthz", 200, "text/plain", `{"alive":true}`, "Content-Type"},
		{"a path that is not there", "/v2", 200, "application/json", `{}`, "not documented"},
		{"a problem with more", "/healthz", 421, "application/problem+json", `{"title":"x","status":421,"code":7}`, "additional"},
		{"a field of the header less", "/metrics", 401, "application/problem+json", `{"title":"x","status":401}`, "WWW-Authenticate"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			err := exchange(tt.path, tt.status, tt.media, tt.body)
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}
