package purge

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// The manual states the actual limits.
func TestDocs(t *testing.T) {
	var text []byte
	for _, page := range []string{"guides/purge.md", "internals/purge-protocol.md"} {
		part, err := os.ReadFile("../docs/" + page)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, part...)
	}
	d := defaultTuning
	for _, want := range []string{
		fmt.Sprintf("| purges not swept | %s |", withCommas(d.unsweptEntriesMax)),
		fmt.Sprintf("| purges waiting for the log | %s, %d MiB |", withCommas(d.pendingMax), d.pendingBytesMax>>20),
		fmt.Sprintf("| one purge, encoded | %d MiB |", EntryBytesMax>>20),
		fmt.Sprintf("| the log | %d MiB |", d.logBytes>>20),
		fmt.Sprintf("| %s or %d days, in files of %d MiB |", withCommas(d.receiptsMin), int(d.receiptTTL.Hours()/24), d.segmentBytes>>20),
		fmt.Sprintf("| older receipts of other sites | %d MiB or %d days", d.keptBytesMax>>20, int(d.receiptTTL.Hours()/24)),
		fmt.Sprintf("| idempotency keys | %s, %d hours;", withCommas(d.keysMax), int(d.keyTTL.Hours())),
		fmt.Sprintf("| watchers | %d, each up to %d events behind; %d events per sweep", d.watchersMax, d.watcherBuffer, d.watcherBuffer/2),
		fmt.Sprintf("behind on more than %d logs", defaultReplicationConfig.missedLogsLimit()),
		fmt.Sprintf("| the %d with the latest purges |", defaultReplicationConfig.comparedLogsLimit()),
		fmt.Sprintf("| the latest %d |", defaultReplicationConfig.logsWithinCutoffLimit()),
		fmt.Sprintf("| the latest %s |", withCommas(logsMax)),
		fmt.Sprintf("up to %s absolute URLs", withCommas(URLsMax)),
		fmt.Sprintf("| `prefixes` | up to %d,", PrefixesMax),
		fmt.Sprintf("| `hosts` | up to %d |", HostsMax),
		fmt.Sprintf("up to %d cache tags of one host", GroupsMax),
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the purge pages do not say %q", want)
		}
	}
}

func withCommas(n int) string {
	text := fmt.Sprint(n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
