package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// walkSchema visits each key below typ. file returns a file in which the key has the given value.
func walkSchema(path string, typ reflect.Type, file func(value string) string,
	visit func(path string, typ reflect.Type, file func(value string) string)) {
	descend := func(path string, typ reflect.Type, before, after string) {
		inner := func(value string) string { return file(before + value + after) }
		if !strings.HasSuffix(path, "]") {
			visit(path, typ, inner)
		}
		walkSchema(path, typ, inner, visit)
	}
	switch typ.Kind() {
	case reflect.Pointer:
		walkSchema(path, typ.Elem(), file, visit)
	case reflect.Slice:
		descend(path+"[0]", typ.Elem(), "[", "]")
	case reflect.Map:
		if typ.Elem().Kind() == reflect.Struct {
			descend(path+".a", typ.Elem(), "{a: ", "}")
		}
	case reflect.Struct:
		for name, index := range fieldsOf(typ) {
			descend(joinPath(path, name), typ.FieldByIndex(index).Type, "{"+name+": ", "}")
		}
	}
}

// restricts takes each key of the blocks that decide who gets in for a restriction, so that a new key needs a decision.
func restricts(path string) bool {
	parent := parentPath(path)
	name := strings.TrimPrefix(path, parent+".")
	switch {
	case strings.HasSuffix(parent, ".access"):
		// Without a value, these keep what is inherited, or the default.
		return !slices.Contains([]string{"deny", "rates", "realm", "public"}, name)
	case strings.HasSuffix(parent, ".freshness[0]"): // a rule for other responses may share private ones
		return name == "status" || name == "types"
	case strings.Contains(path, "].when") && strings.HasPrefix(path, "hosts"), parent == "admin.tokens[0]":
		return true
	case strings.HasPrefix(path, "hosts") && strings.HasSuffix(parent, "]"):
		return slices.Contains([]string{"client_ca", "methods", "purge_from", "upgrade", "respond"}, name)
	}
	return path == "origins.a.ca" || path == "admin.tls"
}

func decoded(file string) (c Config) {
	newDecoder("edge.yaml", environment("")).decodeDocument([]byte(file), &c)
	return c
}

func TestEmptySettingOpensNothing(t *testing.T) {
	checked := 0
	check := func(path string, typ reflect.Type, file func(string) string) {
		isRefused := func(value string) bool {
			_, err := Parse("edge.yaml", []byte(file(value)), environment(""))
			return err != nil && strings.Contains(err.Error(), " "+path+": ")
		}
		isEmptyList := typ.Kind() == reflect.Slice && reflect.DeepEqual(decoded(file("null")), decoded(file("[]")))
		if !restricts(path) {
			if isEmptyList {
				t.Errorf("%s without a value is [], which may lift an inherited list", path)
			}
			return
		}
		checked++
		allowsNothing := strings.HasSuffix(path, ".allow") || strings.HasSuffix(path, ".purge_from") ||
			strings.HasSuffix(path, ".upgrade")
		values := map[reflect.Kind][]string{
			reflect.Slice: {"[]"}, reflect.Map: {"{}"}, reflect.Struct: {"{}"}, reflect.String: {`""`, `"${UNSET:-}"`},
		}[typ.Kind()]
		for _, value := range append(values, "null") {
			if !(allowsNothing && isEmptyList) && !isRefused(value) {
				t.Errorf("%s is accepted: add the key to restrictingKeys", file(value))
			}
		}
	}
	walkSchema("", reflect.TypeFor[Config](), func(value string) string { return value }, check)
	if checked < 70 {
		t.Errorf("only %d keys were checked", checked)
	}
}

func TestCommaInBracesCutsNoValue(t *testing.T) {
	wantVerdicts(t, [][2]string{
		{"response: {set: {Cache-Control: max-age=60, private}}", "error: response.set.private: has no value"},
		{"request: {add: {Accept: a, b}}", "error: request.add.b: has no value"},
		{`response: {set: {Cache-Control: "max-age=60, private", Expires: ""}}`, ""},
	})
}

func TestEmptyVariableOpensNoCondition(t *testing.T) {
	rule := func(condition string) string { return "rules: [{when: " + condition + ", respond: {status: 403}}]" }
	wantVerdicts(t, [][2]string{
		{rule(`{not: {headers: ["X-Verify=${UNSET:-}"]}}`), "error: when.not.headers[0]: the variable is empty"},
		{rule(`{cookies: [a, "b=${UNSET:-}"]}`), "error: when.cookies[1]: the variable is empty"},
		{rule(`{not: {query: ["k=${UNSET:-YQ==}"]}}`), ""},
		{rule(`{headers: ["User-Agent="]}`), ""},
	})
}
