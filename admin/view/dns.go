package view

import "context"

// DNSAnswers returns the number of DNS answers that listed each PoP first, summed over the nodes that
// respond. Each node counts since its startup.
func (v *View) DNSAnswers(ctx context.Context) map[string]uint64 {
	sums := make(map[string]uint64)
	for _, a := range v.queryNodes(ctx, v.cfg.Members(), &query{DNS: true}) {
		for site, n := range a.DNSAnswers {
			sums[site] += n
		}
	}
	return sums
}
