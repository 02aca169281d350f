package guest

import (
	"testing"
	"time"
)

func TestDeadlinesAreLimitedForEachHost(t *testing.T) {
	var table deadlines[int]
	start := time.Now()
	table.set("flooded", 0, 7, start, time.Hour)
	accepted := 1
	for hash := range uint64(2 * deadlinesPerHostMax) {
		if table.set("flooded", 1+hash, 0, start, time.Minute) {
			accepted++
		}
	}
	if accepted < deadlinesPerHostMax-1 || accepted > deadlinesPerHostMax {
		t.Errorf("one host got %d entries, want %d", accepted, deadlinesPerHostMax)
	}
	if !table.set("flooded", 1, 0, start, time.Minute) || !table.set("quiet", 1<<40, 0, start, time.Minute) {
		t.Error("a flood must neither prevent updates nor use up another host's room")
	}
	later := start.Add(time.Minute)
	if _, ok := table.get(1, later); ok {
		t.Error("an entry has outlived its deadline")
	}
	if !table.set("flooded", 1<<41, 0, later, time.Minute) || len(table.entries) != 2 {
		t.Errorf("%d entries after the flood has expired, want 2", len(table.entries))
	}
	if value, _ := table.get(0, later); value != 7 {
		t.Error("an entry was forgotten before its deadline")
	}
}
