package publish

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"

	"edgecdn/internal/unit"
)

const otherSite = "blog.example.com"

func kibibytes(letter string, n int) string { return strings.Repeat(letter, n<<10) }

func limitToOneMiB(nodes []*testNode, hosts ...[]string) {
	for _, n := range nodes {
		n.cluster.hosts, n.cfg.Bytes = hosts, unit.MiB
		n.Apply(n.cfg, hosts)
	}
}

func TestOneSiteLeavesSpaceForOthers(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a, b := nodes[0], nodes[1]
		limitToOneMiB(nodes, []string{testHost}, []string{otherSite})
		tenant := Change{Allowance: SiteShare}
		a.change(tenant, "1.bin", kibibytes("1", 800))
		b.stop()
		b.start()
		for _, n := range nodes {
			_, err := n.tryChange(tenant, "2.bin", kibibytes("2", 200))
			wantError(t, err, ErrNoSpace, "its share of publish.bytes")
			_, err = n.testSite().MissingHashes([]File{{Path: "2.bin", Hash: Hash{2}, Size: 200 << 10}}, SiteShare)
			wantError(t, err, ErrNoSpace, "its share of publish.bytes")
			if got := n.stats.OverShare.Load(); got != 2 {
				t.Errorf("%d refusals were counted, want 2", got)
			}
		}
		other, _ := b.Site(otherSite, false)
		listing, err := other.Unpack(bytes.NewReader(archive([]string{"index.html", kibibytes("o", 60)})), SiteShare)
		if err == nil {
			_, err = other.Change(b.ctx, Change{Action: Publish, Files: listing.Files, Allowance: SiteShare})
		}
		if err != nil {
			t.Errorf("the other site: %v", err)
		}

		// An operator may exceed the share. The site's token can then still publish what is stored, and free space.
		a.publish("3.bin", kibibytes("3", 120))
		b.wantStored(kibibytes("3", 120), true)
		tenant.Forget = true
		a.change(tenant, "again.bin", kibibytes("3", 120))
		synctest.Sleep(pinDuration + maintainInterval)
		a.change(tenant, "2.bin", kibibytes("2", 200))
	})
}

func TestOnlySiteHasTheWholeLimit(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		limitToOneMiB(nodes, []string{testHost, "example.com"})
		nodes[0].change(Change{Allowance: SiteShare}, "1.bin", kibibytes("1", 1024))
	})
}

func TestUploadsToSeveralNodesHaveOneShare(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a, b := nodes[0], nodes[1]
		limitToOneMiB(nodes, []string{testHost}, []string{otherSite})
		waiting, err := b.testSite().Unpack(bytes.NewReader(archive([]string{"2.bin", kibibytes("2", 200)})), SiteShare)
		if err != nil {
			t.Fatal(err)
		}
		a.change(Change{Allowance: SiteShare}, "1.bin", kibibytes("1", 800))
		_, err = b.testSite().Change(b.ctx, Change{Action: Publish, Files: waiting.Files, Allowance: SiteShare})
		wantError(t, err, ErrNoSpace, "its share of publish.bytes")
		if used := b.stats.Bytes.Load(); used > 900<<10 {
			t.Errorf("%d bytes are used, want the refused upload removed", used)
		}
	})
}
