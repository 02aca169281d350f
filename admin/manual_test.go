package admin

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestEveryRouteIsInTheManual(t *testing.T) {
	manual, err := os.ReadFile("../docs/reference/admin-api.md")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile("openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	var spec struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal(text, &spec); err != nil || len(spec.Paths) == 0 {
		t.Fatalf("want the paths of openapi.json: %v", err)
	}
	parameter := regexp.MustCompile(`\{\w+\}`)
	for path, operations := range spec.Paths {
		path = parameter.ReplaceAllStringFunc(path, func(name string) string {
			return strings.ToUpper(strings.Trim(name, "{}"))
		})
		delete(operations, "parameters")
		for method := range operations {
			if route := "`" + strings.ToUpper(method) + " " + path + "`"; !strings.Contains(string(manual), route) {
				t.Errorf("want %s in admin-api.md", route)
			}
		}
	}
}
