package node

import (
	"edgecdn/dictionary"
	"edgecdn/publish"
)

// keptVersions reads n.sites late, because the cache is created before the sites.
func (n *node) keptVersions(host string) (publish.Kept, bool) { return n.sites.Kept(host) }

func (emit emitter) dictionary(s *dictionary.Stats) {
	emit.counter("edge_dictionary_responses_total", "Responses sent as a delta (dcz).", s.Sent.Load())
	emit.counter("edge_dictionary_ignored_total", "Requests whose dictionary was unknown, too large or not allowed.", s.Ignored.Load())
	emit.counter("edge_dictionary_encoded_total", "Deltas made.", s.Encoded.Load())
	emit.counter("edge_dictionary_busy_total", "Deltas not made because the encoder was busy or over its share of time.", s.Busy.Load())
	emit.counter("edge_dictionary_failed_total", "Deltas not made because a file was damaged or not on this node yet.", s.Failed.Load())
	emit.counter("edge_dictionary_evicted_total", "Deltas dropped at the memory limit.", s.Evicted.Load())
	emit.gauge("edge_dictionary_bytes", "Memory used by stored deltas.", float64(s.Bytes.Load()))
}
