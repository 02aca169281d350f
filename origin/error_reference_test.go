package origin

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestKindsAreDocumented(t *testing.T) {
	text, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "### Origin errors\n")
	section, _, _ = strings.Cut(section, "\n#")
	var listed []Kind
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\| \\w").FindAllStringSubmatch(section, -1) {
		listed = append(listed, Kind(row[1]))
	}
	if all := slices.Sorted(slices.Values(Kinds[:])); !slices.Equal(listed, all) {
		t.Errorf("metrics.md lists the kinds %v, want %v", listed, all)
	}
}
