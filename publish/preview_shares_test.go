package publish

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"edgecdn/internal/unit"
)

// previewHostsOf gives n that many hosts with previews. The text after a name's first dot is its host.
func previewHostsOf(n *testNode, count int, cfg PreviewConfig) {
	limitPreviews([]*testNode{n}, cfg)
	n.SetPreviewHosts(count)
	n.node.Host = func(name string) string {
		_, host, _ := strings.Cut(name, ".")
		return host
	}
}

func (n *testNode) publishPreview(name, index string, allowance Allowance) error {
	site, _ := n.Site(name, false)
	site, release, err := site.Acquire(Publish, allowance)
	if err != nil {
		return err
	}
	defer release()
	listing, err := site.Unpack(bytes.NewReader(archive([]string{"index.html", index})), allowance)
	if err != nil {
		return err
	}
	_, err = site.Change(n.ctx, Change{Action: Publish, Host: name, Files: listing.Files, Allowance: allowance})
	return err
}

func TestOneHostLeavesPreviewsForOthers(t *testing.T) {
	for _, tt := range []struct {
		limit       string
		cfg         PreviewConfig
		kibibytes   int
		hosts, want int
		refusal     error
	}{
		{"its share of publish.previews.max", PreviewConfig{Max: 36}, 1, 2, 32, ErrInvalid},
		{"the limit of 36 previews", PreviewConfig{Max: 36}, 1, 1, 36, ErrInvalid},
		{"their share of publish.previews.bytes", PreviewConfig{Bytes: unit.MiB}, 100, 2, 8, ErrNoSpace},
		{"publish.previews.bytes (1MiB) is too small", PreviewConfig{Bytes: unit.MiB}, 100, 1, 9, ErrNoSpace},
	} {
		play := func(t *testing.T, nodes []*testNode) {
			n := nodes[0]
			previewHostsOf(n, tt.hosts, tt.cfg)
			index := kibibytes("a", tt.kibibytes)
			for i := range tt.want {
				if err := n.publishPreview(fmt.Sprintf("branch-%d.a.test", i), index, SiteShare); err != nil {
					t.Fatalf("preview %d: %v", i+1, err)
				}
			}
			wantError(t, n.publishPreview("branch-more.a.test", index, SiteShare), tt.refusal, tt.limit)
			if got := n.previews.stats.OverShare.Load(); got != uint64(tt.hosts-1) {
				t.Errorf("%d refusals were counted, want %d", got, tt.hosts-1)
			}
			if tt.hosts == 1 {
				return
			}
			for name, allowance := range map[string]Allowance{
				"branch-0.a.test": SiteShare, "branch-0.b.test": SiteShare, "branch-operator.a.test": WholeLimit,
			} {
				if err := n.publishPreview(name, "small", allowance); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
		t.Run(tt.limit, func(t *testing.T) { inCluster(t, 1, play) })
	}
}
