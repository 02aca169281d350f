package publish

// preview_shares.go divides the limits of previews among the hosts that have previews. As in shares.go,
// only the receiving node checks a share, and only for a request with SiteShare.

import (
	"edgecdn/internal/share"
	"edgecdn/internal/unit"
)

// isOverShare reports whether the host of the named preview would be beyond its share of limit with more.
// held returns what one preview holds.
func (p *previewSet) isOverShare(name string, held func(*Site) int, more, limit int) bool {
	if p.hostCount.Load() < 2 {
		return false
	}
	hostOf := p.production.node.Host
	var ledger share.Ledger[string]
	for _, site := range p.list() {
		ledger.Take(share.Holder[string]{Group: hostOf(site.name)}, held(site))
	}
	return ledger.Check(share.Holder[string]{Group: hostOf(name)}, more, limit) != share.Allowed
}

// checkShareOfCount fails if the named preview is new, and its host has its share of previews or of names.
// The caller holds p.lifecycleMu.
func (p *previewSet) checkShareOfCount(name string) error {
	site := p.lookup(name)
	active := func(site *Site) int {
		if site.isCounted() {
			return 1
		}
		return 0
	}
	limit := p.cfg.Load().Previews.Max
	switch {
	case (site == nil || !site.isCounted()) && p.isOverShare(name, active, 1, limit):
		p.stats.OverShare.Add(1)
		return fail(ErrInvalid, "the host has its share of publish.previews.max (%d): "+
			"remove a preview with edge publish --remove, or ask the operator to raise the limit", limit)
	case site == nil && p.isOverShare(name, func(*Site) int { return 1 }, 1, previewNamesMax):
		p.stats.OverShare.Add(1)
		return fail(ErrUnavailable, "the host has its share of %d previews, removals and unfinished uploads: "+
			"try again later", previewNamesMax)
	}
	return nil
}

// checkShareOfBytes fails if the host of the named preview would be beyond its share with more bytes.
func (p *previewSet) checkShareOfBytes(name string, more int64) error {
	used, limit := int(p.stats.Bytes.Load()+more), int(p.storageLimit())
	if share.Allows(used, limit-used) { // even if one host holds everything
		return nil
	}
	stored := func(site *Site) int { return int(site.blobs.storedBytes.Load()) }
	if !p.isOverShare(name, stored, int(more), limit) {
		return nil
	}
	return fail(errOverShare, "the host's previews would take more than their share of publish.previews.bytes (%v): "+
		"remove a preview with edge publish --remove, or ask the operator to raise the limit", unit.Bytes(limit))
}
