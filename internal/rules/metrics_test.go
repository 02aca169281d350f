package rules

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Something must name each metric: an alert, a Grafana panel, a problem, or a page other than the list of metrics.
// The metrics in testdata/unread-metrics.txt were released without that. Add none there.
func TestEveryNewMetricHasAReader(t *testing.T) {
	t.Chdir(moduleRoot)
	const list = "docs/reference/metrics.md"
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	var readers strings.Builder
	for _, root := range []string{"deploy/grafana", "deploy/prometheus", "docs", "node/limits.go"} {
		err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() && path != list && path != "docs/changelog.md" {
				readers.WriteString(read(path))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	exempt := strings.Fields(read("internal/rules/testdata/unread-metrics.txt"))
	for _, row := range regexp.MustCompile("(?m)^\\| `(edge_\\w+)").FindAllStringSubmatch(read(list), -1) {
		if name := row[1]; !slices.Contains(exempt, name) && !strings.Contains(readers.String(), name) {
			t.Errorf("nothing reads %s: name it in an alert, a panel, a problem or a guide, or delete it", name)
		}
	}
}
