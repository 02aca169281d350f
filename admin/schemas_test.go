package admin

// schemas_test.go generates the schemas in openapi.json from the Go types. A field's comment is its description, and
// its tag jsonschema has further constraints. go test ./admin -run Schemas -update rewrites the file.

import (
	"bytes"
	"encoding"
	"encoding/json"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/invopop/jsonschema"

	"edgecdn/admin/history"
	"edgecdn/admin/view"
	"edgecdn/cache/preload"
	"edgecdn/cache/purged"
	"edgecdn/dnsgeo"
	"edgecdn/publish"
	"edgecdn/purge"
	"edgecdn/request/measure"
	"edgecdn/server/certs"
)

var update = flag.Bool("update", false, "rewrite the schemas in openapi.json")

// schemas has a value of each schema's type. A schema without a value is written by hand.
var schemas = []struct {
	name        string
	value       any
	description string
}{
	{"Problem", problem{}, "RFC 9457; type is about:blank."},
	{"Readiness", drainResult{}, ""},
	{"Status", Status{}, ""},
	{"Origins", Origins{}, ""},
	{"Endpoint", Endpoint{}, ""},
	{"Streams", Streams{}, ""},
	{"ConfigStatus", ConfigStatus{}, ""},
	{"CertificateStatus", certs.Entry{}, ""},
	{"CertificateList", certs.List{}, ""},
	{"Token", TokenStatus{}, ""},
	{"Purge", nil, ""},
	{"Accepted", acceptedResponse{}, ""},
	{"Counts", purged.Count{}, ""},
	{"Receipt", purge.Receipt{}, ""},
	{"Location", dnsgeo.LocateResult{}, ""},
	{"World", dnsgeo.World{}, ""},
	{"TextRecord", TXTRecord{}, ""},
	{"TextList", TXTList{}, ""},
	{"TextBody", txtRequestBody{}, ""},
	{"Node", Node{}, ""},
	{"Nodes", NodeList{}, ""},
	{"NodeChange", NodeChange{}, ""},
	{"MeasureOrder", measureOrder{}, ""},
	{"Measure", measure.Measure{}, ""},
	{"Measures", MeasureList{}, ""},
	{"SHA256", nil, ""},
	{"SiteFiles", FileList{}, ""},
	{"SiteVersion", publish.Version{}, ""},
	{"Sites", SiteList{}, ""},
	{"SiteReceipt", publish.Receipt{}, ""},
	{"Me", CurrentToken{}, "The current token and its scopes."},
	{"ClusterProblem", view.Problem{}, "A problem on one or more nodes."},
	{"Latency", view.Latency{}, "Response times."},
	{"Place", view.Place{}, "A position in degrees."},
	{"TierUsage", view.Tier{}, "Usage of a cache tier."},
	{"Certificate", view.Certificate{}, "A certificate served to clients."},
	{"NodeState", view.State{}, "A node's self-reported state."},
	{"LiveEndpoint", view.Endpoint{}, "An origin endpoint, as seen by one node or by all nodes."},
	{"LiveNode", view.Node{}, "A cluster member with its traffic and state, unless missing is set."},
	{"LiveHost", view.Host{}, "The traffic of a configured host in the last ten seconds."},
	{"TopRow", view.Row{}, "A row of a top list."},
	{"Overview", liveOverview{}, "A snapshot of the cluster. Rates cover the last ten seconds; totals, ratios and latencies cover the last five minutes."},
	{"History", history.Report{}, "The past traffic and problems of all nodes that answered."},
	{"HistoryHost", history.Host{}, ""},
	{"Try", view.Attempt{}, "One attempt at one endpoint."},
	{"LoggedRequest", view.Entry{}, "A logged request. Fields shared with the access log have the same names."},
	{"RequestBatch", view.Batch{}, "A batch of logged requests."},
	{"StoredCopy", view.StoredCopy{}, "A cached response. Times are in seconds."},
	{"MatchedPurge", view.Purge{}, "A purge that matched the URL."},
	{"NodeExplanation", view.NodeExplanation{}, "How one node would handle the request."},
	{"Explanation", view.Explanation{}, "How each node would handle a request."},
	{"ExplainQuery", view.ExplainQuery{}, "The request to explain."},
	{"PreloadRequest", preload.Request{}, ""},
	{"PreloadReceipt", preload.Receipt{}, ""},
}

func TestSchemasFollowTheGoTypes(t *testing.T) {
	const start, end = "\n    \"schemas\": ", "\n  }\n}\n"
	before, after, _ := bytes.Cut(openapiDocument, []byte(start))
	var byHand map[string]json.RawMessage
	if err := json.Unmarshal(bytes.TrimSuffix(after, []byte(end)), &byHand); err != nil {
		t.Fatalf("want the schemas at the end of openapi.json: %v", err)
	}
	all := map[string]any{}
	comments := fieldComments{t: t, byPackage: map[string]map[string]string{}}
	for _, s := range schemas {
		if s.value == nil {
			all[s.name] = byHand[s.name]
			continue
		}
		schema := schemaOf(reflect.TypeOf(s.value), comments)
		schema.Description = s.description
		all[s.name] = schema
	}
	text, err := json.MarshalIndent(all, "    ", "  ")
	if err != nil {
		t.Fatal(err)
	}
	want := string(before) + start + string(text) + end
	if *update {
		if err := os.WriteFile("openapi.json", []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if want != string(openapiDocument) {
		t.Errorf("run go test ./admin -run Schemas -update:\n%s", cmp.Diff(string(openapiDocument), want))
	}
}

// schemaOf returns the schema of root, which refers to the other schemas.
func schemaOf(root reflect.Type, comments fieldComments) *jsonschema.Schema {
	names := map[reflect.Type]string{reflect.TypeFor[publish.Hash](): "SHA256"}
	for _, s := range schemas {
		names[reflect.TypeOf(s.value)] = s.name
	}
	r := jsonschema.Reflector{Anonymous: true, DoNotReference: true, LookupComment: comments.lookup}
	r.Mapper = func(typ reflect.Type) *jsonschema.Schema {
		switch {
		case typ != root && names[typ] != "":
			return &jsonschema.Schema{Ref: "#/components/schemas/" + names[typ]}
		case typ != reflect.TypeFor[time.Time]() && typ.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
			return &jsonschema.Schema{Type: "string"}
		case reflect.Zero(typ).CanUint():
			return &jsonschema.Schema{Type: "integer", Minimum: "0"}
		}
		return nil
	}
	schema := r.ReflectFromType(root)
	schema.Version = ""
	return schema
}

// fieldComments reads the comments of struct fields from the source. The library's reader omits unexported types.
type fieldComments struct {
	t         *testing.T
	byPackage map[string]map[string]string // then by Type.Field
}

func (c fieldComments) lookup(typ reflect.Type, field string) string {
	dir, ours := strings.CutPrefix(typ.PkgPath(), "edgecdn/")
	if !ours {
		return ""
	}
	if c.byPackage[dir] == nil {
		c.byPackage[dir] = c.read(dir)
	}
	return c.byPackage[dir][typ.Name()+"."+field]
}

func (c fieldComments) read(dir string) map[string]string {
	comments := map[string]string{}
	paths, _ := filepath.Glob(filepath.Join("..", dir, "*.go")) // the pattern is valid
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			c.t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			spec, ok := node.(*ast.TypeSpec)
			if !ok {
				continue
			}
			structure, ok := spec.Type.(*ast.StructType)
			if !ok {
				continue
			}
			for _, field := range structure.Fields.List {
				for _, name := range field.Names {
					words := strings.Fields(field.Doc.Text() + field.Comment.Text())
					comments[spec.Name.Name+"."+name.Name] = strings.Join(words, " ")
				}
			}
		}
	}
	return comments
}
