package node

import (
	"edgecdn/dictionary"
	"edgecdn/publish"
)

// retainedSiteVersions wraps n.sites.KeptVersions, because n.sites does not exist yet when the cache is
// created.
func (n *node) retainedSiteVersions(host string) (publish.KeptVersions, bool) {
	return n.sites.KeptVersions(host)
}

func (emit emitter) dictionary(s *dictionary.Stats) {
	emit.counter("edge_dictionary_responses_total", "Responses sent as a delta (dcz).", s.Sent.Load())
	emit.counter("edge_dictionary_ignored_total", "Requests with an unknown, oversized or disallowed dictionary.", s.Ignored.Load())
	emit.counter("edge_dictionary_encoded_total", "Deltas created.", s.Encoded.Load())
	emit.counter("edge_dictionary_busy_total", "Deltas skipped (encoder busy or over budget).", s.Busy.Load())
	emit.counter("edge_dictionary_failed_total", "Deltas skipped (file corrupt or missing).", s.Failed.Load())
	emit.counter("edge_dictionary_evicted_total", "Deltas evicted.", s.Evicted.Load())
	emit.gauge("edge_dictionary_bytes", "Memory for deltas.", float64(s.Bytes.Load()))
}
