package publish

// shares.go keeps one site's token from taking all of Config.Bytes. Only the node that receives a request checks
// the share. Copies between nodes never do, so a version that fits is never incomplete for its share.

import (
	"slices"

	"edgecdn/internal/share"
	"edgecdn/internal/unit"
)

// Allowance is how much of Config.Bytes a request may fill.
type Allowance uint8

// The allowances. With a single published host, both give the whole limit.
const (
	WholeLimit Allowance = iota // for operators
	SiteShare                   // for a token that is limited to hosts
)

// smallSitesPerNode is the inverse of what one site leaves to the others.
const smallSitesPerNode = 9

// addBytes counts stored bytes toward the site and the node.
func (b *blobs) addBytes(n int64) {
	b.storedBytes.Add(n)
	b.sites.stats.Bytes.Add(n)
}

// checkSpace fails if more bytes would exceed the limit or the allowance.
func (b *blobs) checkSpace(more int64, allowance Allowance) error {
	err := b.sites.checkCapacity(more)
	if err != nil || more == 0 {
		return err
	}
	if allowance == SiteShare && b.sites.holdsPreviews() {
		return b.sites.previews.checkShareOfBytes(b.site, more)
	}
	return b.checkShare(more, allowance)
}

// checkShare fails if the site would be beyond the allowance with more bytes, which may be 0.
func (b *blobs) checkShare(more int64, allowance Allowance) error {
	s := b.sites
	if allowance == WholeLimit || s.holdsPreviews() || len(s.hosts.Load().all) < 2 {
		return nil
	}
	held := b.storedBytes.Load()
	site := share.Holder[*blobs]{Group: b}
	var ledger share.Ledger[*blobs]
	ledger.Take(site, int(held))
	ledger.Take(share.Holder[*blobs]{}, int(s.stats.Bytes.Load()-held))
	if ledger.Check(site, int(more), int(s.storageLimit())) == share.Allowed {
		return nil
	}
	return fail(errOverShare, "the site would take %v, which is more than its share of publish.bytes (%v): "+
		"drop earlier versions with edge publish --forget, or ask the operator to raise the limit",
		unit.Bytes(held+more).Approximate(), unit.Bytes(s.storageLimit()))
}

// checkShareOfChange checks the share again before new files are published. Otherwise a site could upload up to
// its share on each node, and publish all of that.
func (s *Site) checkShareOfChange(c *Change) error {
	err := s.blobs.checkShare(0, c.Allowance)
	isSmall := s.blobs.storedBytes.Load() <= s.sites.storageLimit()/smallSitesPerNode
	if err == nil || isSmall { // others have filled the node since a small site's upload
		return nil
	}
	published := map[Hash]bool{}
	for _, f := range s.currentState.Load().files() {
		published[f.Hash] = true
	}
	if !slices.ContainsFunc(c.Files, func(f File) bool { return !published[f.Hash] }) {
		return nil
	}
	s.refuseUpload(err)
	return s.AnnotateError(err)
}
