package node

// metrics_reference_test.go generates the tables of docs/reference/metrics.md from a scrape.

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var update = flag.Bool("update", false, "rewrite the tables of docs/reference/metrics.md")

const metricsReference = "../docs/reference/metrics.md"

var (
	metricTable = regexp.MustCompile("(?m)(^\\| `edge_\\w+[`{].*\n)+")
	metricRow   = regexp.MustCompile("(?m)^\\| `(edge_\\w+)")
)

// checkMetricsReference compares the reference with a scrape, after rewriting it if -update is set. It
// returns the reference.
func checkMetricsReference(t *testing.T, scrape string) string {
	t.Helper()
	got, err := os.ReadFile(metricsReference)
	if err != nil {
		t.Fatal(err)
	}
	want := withMetricRows(string(got), metricRows(scrape))
	if *update {
		if err := os.WriteFile(metricsReference, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if diff := cmp.Diff(want, string(got)); diff != "" {
		t.Errorf("run go test ./node -run TestMetricsAreDocumented -update (-want +got):\n%s", diff)
	}
	return want
}

// metricRows returns the table row of each metric in a scrape. A row names the type only of a histogram:
// the linter in TestMetricsAreDocumented ensures that counters, and only they, end in _total.
func metricRows(scrape string) map[string]string {
	labels := map[string][]string{}
	labelName := regexp.MustCompile(`(\w+)="`)
	for _, series := range regexp.MustCompile(`(?m)^(edge_\w+?)(?:_bucket)?\{(.*)\} `).FindAllStringSubmatch(scrape, -1) {
		for _, label := range labelName.FindAllStringSubmatch(series[2], -1) {
			if label[1] != "le" {
				labels[series[1]] = append(labels[series[1]], label[1])
			}
		}
	}
	rows := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^# HELP (edge_\w+) (.*)\n# TYPE \w+ (\w+)$`).FindAllStringSubmatch(scrape, -1) {
		name, help, kind := m[1], m[2], m[3]
		series := name
		if names := slices.Compact(slices.Sorted(slices.Values(labels[name]))); len(names) > 0 {
			series += "{" + strings.Join(names, ",") + "}"
		}
		if kind == "histogram" {
			help = "Histogram. " + help
		}
		rows[name] = fmt.Sprintf("| `%s` | %s |\n", series, help)
	}
	return rows
}

// withMetricRows replaces the rows of a document's tables. A metric stays in its table, and a new one
// joins the metric whose name has the longest prefix in common with it.
func withMetricRows(document string, rows map[string]string) string {
	tableOf := map[string]string{}
	for _, table := range metricTable.FindAllString(document, -1) {
		for _, row := range metricRow.FindAllStringSubmatch(table, -1) {
			tableOf[row[1]] = table
		}
	}
	documented := slices.Sorted(maps.Keys(tableOf))
	rewritten := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		for prefix := name; ; prefix = prefix[:len(prefix)-1] {
			if i := slices.IndexFunc(documented, func(d string) bool { return strings.HasPrefix(d, prefix) }); i >= 0 {
				rewritten[tableOf[documented[i]]] += rows[name]
				break
			}
		}
	}
	return metricTable.ReplaceAllStringFunc(document, func(table string) string { return rewritten[table] })
}

func TestNewMetricGetsARow(t *testing.T) {
	const document = "| `edge_a_x{old}` | Old. |\n| `edge_a_gone` | Gone. |\n\nText.\n\n| `edge_b_y` | Y. |\n"
	const scrape = `# HELP edge_a_x X.
# TYPE edge_a_x gauge
# HELP edge_b_y Y.
# TYPE edge_b_y histogram
# HELP edge_b_new_total New.
# TYPE edge_b_new_total counter
edge_b_new_total{z="1",k="2"} 0
`
	const want = "| `edge_a_x` | X. |\n\nText.\n\n| `edge_b_new_total{k,z}` | New. |\n| `edge_b_y` | Histogram. Y. |\n"
	if diff := cmp.Diff(want, withMetricRows(document, metricRows(scrape))); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// Prometheus misses the increase with which a series appears.
func TestAlertsOnOneEventUseSeriesThatStartAtZero(t *testing.T) {
	alerts, err := os.ReadFile("../deploy/prometheus/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	reference, err := os.ReadFile(metricsReference)
	if err != nil {
		t.Fatal(err)
	}
	counters := regexp.MustCompile(`(?:increase|rate)\((edge_\w+)`).FindAllStringSubmatch(string(alerts), -1)
	if len(counters) == 0 {
		t.Fatal("found no counters in the alerts, want some")
	}
	for _, m := range counters {
		row := string(regexp.MustCompile("(?m)^\\| `" + m[1] + "(\\{.*?\\})?`").Find(reference))
		if row == "" || regexp.MustCompile(`[{, ](origin|host)[,}]`).MatchString(row) {
			t.Errorf("an alert counts %s, whose row is %q, want a metric without the labels origin and host", m[1], row)
		}
	}
}
