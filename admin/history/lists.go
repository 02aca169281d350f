package history

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"edgecdn/admin/view"
)

const (
	keysPerInterval = 10 // of each list
	// smallHostsPerInterval hosts without any of those keys keep their first row.
	smallHostsPerInterval = 10
	keysPerQuery          = 200 // what a node carries from one day to the next, and sends
	keysPerReport         = 20
)

// Row is a line of a top list. Count is in bytes for the lists of bytes, and otherwise in requests.
type Row struct {
	Key    string `json:"key"`
	Count  uint64 `json:"count"` // Bytes in the lists bytes and client-bytes, otherwise requests. An estimate.
	Scheme string `json:"scheme,omitempty"`
	Why    string `json:"why,omitempty"`
}

// ranking adds up rows by key.
type ranking map[string]*rankedRow

// rankedRow is a sum of rows. Its Why is the one with the highest count.
type rankedRow struct {
	Row
	countByWhy map[string]uint64
}

func (k ranking) add(r Row) {
	sum := k[r.Key]
	if sum == nil {
		sum = &rankedRow{Key: strings.Clone(r.Key), Scheme: strings.Clone(r.Scheme)} // r may point into a buffer
		k[sum.Key] = sum
	}
	if sum.Count += r.Count; r.Why == "" {
		return
	}
	if sum.countByWhy == nil {
		sum.countByWhy = map[string]uint64{}
	}
	why := strings.Clone(r.Why)
	if sum.countByWhy[why] += r.Count; sum.countByWhy[why] > sum.countByWhy[sum.Why] {
		sum.Why = why
	}
}

// keepFirst returns the n largest rows, and drops the others.
func (k ranking) keepFirst(n int) []Row {
	counts, rows := make([]uint64, 0, len(k)), []Row{}
	for _, r := range k {
		counts = append(counts, r.Count)
	}
	slices.Sort(counts) // much faster than sorting all rows
	for _, r := range k {
		if r.Count >= counts[max(0, len(counts)-n)] {
			rows = append(rows, r.Row)
		}
	}
	slices.SortFunc(rows, func(a, b Row) int { return cmp.Or(cmp.Compare(b.Count, a.Count), strings.Compare(a.Key, b.Key)) })
	rows = rows[:min(n, len(rows))]
	all := maps.Clone(k)
	clear(k)
	for _, r := range rows {
		k[r.Key] = all[r.Key]
	}
	return rows
}

// leadingRows selects the rows to store. Keys are ranked over all hosts, so that a client that spreads its
// requests stands out. Such a key keeps the row of its busiest host, and one without a host for the rest.
func leadingRows(all []view.IntervalRow) (kept []view.IntervalRow) {
	slices.SortStableFunc(all, func(a, b view.IntervalRow) int { return cmp.Compare(b.Count, a.Count) })
	byList := map[string][]view.IntervalRow{}
	for _, r := range all {
		byList[r.List] = append(byList[r.List], r)
	}
	for _, list := range view.ListNames {
		leaders, hasKey, hasRoute, smallHosts := ranking{}, map[string]bool{}, map[string]bool{}, 0
		for _, r := range byList[list] {
			leaders.add(Row{Key: r.Key, Count: r.Count})
		}
		leaders.keepFirst(keysPerInterval)
		for _, r := range byList[list] {
			leader := leaders[r.Key]
			if leader == nil || hasKey[r.Key] {
				if hasRoute[r.Route] || smallHosts == smallHostsPerInterval {
					continue
				}
				smallHosts++
			}
			if leader != nil {
				leader.Count -= r.Count
			}
			kept, hasKey[r.Key], hasRoute[r.Route] = append(kept, r), true, true
		}
		for _, rest := range leaders {
			if rest.Count > 0 {
				kept = append(kept, view.IntervalRow{List: list, Key: rest.Key, Count: rest.Count})
			}
		}
	}
	return kept
}
