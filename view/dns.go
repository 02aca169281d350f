package view

import "context"

// DNSAnswers returns how many DNS answers began with each PoP, summed over the nodes that respond.
// Each node counts since its start.
func (v *View) DNSAnswers(ctx context.Context) map[string]uint64 {
	sums := make(map[string]uint64)
	for _, a := range v.queryNodes(ctx, v.cfg.Members(), &query{DNS: true}) {
		for site, n := range a.DNSAnswers {
			sums[site] += n
		}
	}
	return sums
}
