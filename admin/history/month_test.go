package history

import (
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/admin/view"
	"edgecdn/cluster"
	"edgecdn/cluster/clustertest"
)

// busyRecords returns an interval in which 200 hosts had traffic, and all lists are full. Half of the keys are new.
func busyRecords(random *rand.Rand, s span) (counts, lists *record) {
	counts, lists = &record{span: s}, &record{span: s}
	for i := range 200 {
		n := 1000 + random.Uint64N(100*uint64(s.End-s.Start))
		name := fmt.Sprintf("www.%x.example", uint32(i)*2654435761)
		counts.hosts = append(counts.hosts, Host{name, Counts{n, random.Uint64N(n), random.Uint64N(300), random.Uint64N(10), random.Uint64N(n << 16)}})
	}
	for _, list := range view.ListNames {
		for i := range keysPerInterval + smallHostsPerInterval {
			host := counts.hosts[i].Name
			key := fmt.Sprintf("%s/products/%x.html", host, uint32(i%2)*random.Uint32())
			lists.rows = append(lists.rows, view.IntervalRow{List: list, Route: host, Host: host, Key: key, Scheme: "https", Count: random.Uint64N(9999)})
		}
	}
	return counts, lists
}

// startBusyCluster gives ten nodes the same history, in which the last days are not reduced. It returns the first
// node, a query of the last 31 days, and their bytes.
func startBusyCluster(t testing.TB, days, detailedDays int64) (first *process, q Query, bytes uint64) {
	model, random := newProcess(t, t.TempDir()), rand.New(rand.NewPCG(1, 2))
	for d := range days {
		var totalsContent, listsContent []byte
		step := int64(daySeconds)
		if d >= days-detailedDays {
			step = intervalSeconds
		}
		for start := d * daySeconds; start < (d+1)*daySeconds; start += step {
			counts, lists := busyRecords(random, span{start, start + step})
			totalsContent, listsContent = append(totalsContent, frame(counts.text())...), append(listsContent, frame(lists.text())...)
			for _, h := range counts.hosts {
				if d >= days-31 {
					bytes += 10 * h.Bytes
				}
			}
		}
		if model.writeFile(d*daySeconds, totalsFile, totalsContent); step == intervalSeconds {
			model.writeFile(d*daySeconds, listsFile, listsContent)
		}
	}
	check(t, "expire", model.dir.expire(t.Context(), days*daySeconds-1), nil)
	check(t, "files cut for their size", model.stats.Trimmed.Load(), 0)
	var network clustertest.Network
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	members := []view.Member{{Name: "0", Self: true}, {Name: "dead", Missing: "silent"}}
	for i := 1; i < 10; i++ {
		p, node := newProcess(t, t.TempDir()), network.Node(fmt.Sprint(i))
		check(t, "copy", os.CopyFS(p.cfg.Dir, os.DirFS(model.cfg.Dir)), nil)
		running.Go(func() { p.Serve(t.Context(), node) })
		members = append(members, view.Member{Name: fmt.Sprint(i)})
	}
	model.cfg.Members, model.client = func() []view.Member { return members }, cluster.NewClient(network.Node("0"), protocol)
	t.Cleanup(model.client.Close)
	pass(time.Second) // the nodes listen
	return model, Query{Since: utc((days - 31) * daySeconds), Until: utc(days * daySeconds)}, bytes
}

func TestMonthOfTenNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, q, bytes := startBusyCluster(t, 33, 0)
		r := p.Report(t.Context(), q)
		var series Counts
		for _, point := range r.Series.Points {
			series.add(point)
		}
		check(t, "bytes", r.Bytes, bytes)
		check(t, "sum of the series", series, r.Counts)
		check(t, "hosts", len(r.Hosts), 200)
		check(t, "absent node", r.Nodes[1], Node{Name: "dead", Missing: "silent"})
	})
}

// All ten nodes share this machine's cores.
func BenchmarkMonthOfTenNodes(b *testing.B) {
	p, q, bytes := startBusyCluster(b, daysMax, 8)
	for _, lists := range []int{0, 1, len(view.ListNames)} {
		q.Lists = view.ListNames[:lists]
		b.Run(fmt.Sprint(lists, " lists"), func(b *testing.B) {
			for b.Loop() {
				check(b, "bytes", p.Report(b.Context(), q).Bytes, bytes)
			}
			b.ReportMetric(float64(p.size())/(1<<20), "MiB/node")
		})
	}
}
