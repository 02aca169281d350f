package node

// metrics_cache.go has the metrics of the cache, the store and the origins.

import (
	"sync/atomic"

	"edgecdn/admin"
	"edgecdn/cache"
	"edgecdn/cache/purged"
	"edgecdn/cache/store"
	"edgecdn/origin"
	"edgecdn/proxy"
)

// Help texts of the metrics that both store tiers share.
const (
	helpObjects  = "Cached objects."
	helpBytes    = "Cache space used."
	helpMaxBytes = "Cache capacity."
)

func (emit emitter) cache(s *cache.Stats, proxied *proxy.Stats, purges *purged.Stats) {
	emit.sharedEvents(&proxied.SharedEvents)
	emit.gauge("edge_cache_fills", "Cache fills in flight.", float64(s.Fills.Load()))
	emit.gauge("edge_cache_fenced", "1 while the purge fence hides older objects.", float64(purges.Fenced.Load()))
	emit.gauge("edge_cache_purge_entries", "Purged names awaiting the sweep.", float64(purges.PurgeEntries.Load()))
	for i, kind := range purged.Kinds {
		emit.counter("edge_cache_purges_total", "Purges applied.", purges.Purges[i].Load(), admin.Label{Name: "kind", Value: kind})
	}
	emit.gauge("edge_cache_decodings", "Bodies being decompressed for clients.", float64(s.Decodings.Load()))
	emit.gauge("edge_cache_passing_encodings", "Uncached bodies being compressed.", float64(proxied.Passing.Load()))
	for _, c := range []struct {
		name, help string
		count      *atomic.Uint64
	}{
		{"edge_cache_fills_refused_total", "Requests proxied uncached (fill limit reached).", &s.FillsRefused},
		{"edge_cache_stored_total", "Responses cached.", &s.Stored},
		{"edge_cache_freshened_total", "Cached responses refreshed by a 304.", &s.Freshened},
		{"edge_cache_collapsed_total", "Requests that shared another request's fetch.", &s.Collapsed},
		{"edge_cache_store_errors_total", "Fills that could not be stored.", &s.StoreErrors},
		{"edge_cache_fetch_errors_total", "Fetches that got no response.", &proxied.FetchErrors},
		{"edge_cache_fallbacks_total", "Responses from a fallback origin.", &proxied.Fallbacks},
		{"edge_cache_fallback_errors_total", "Fallback origin failures.", &proxied.FallbackErrors},
		{"edge_cache_error_pages_total", "Error pages sent because no origin responded.", &proxied.Pages},
		{"edge_cache_resumed_total", "Interrupted peer transfers resumed from the origin.", &s.Resumed},
		{"edge_cache_truncated_total", "Truncated origin responses.", &s.Truncated},
		{"edge_cache_loops_total", "Requests refused as forwarding loops.", &proxied.Loops},
		{"edge_cache_reloads_total", "Revalidations of a guessed TTL that a client requested.", &s.Reloads},
		{"edge_cache_guest_fetches_total", "Background fetches of static files without cookies.", &s.GuestFetches},
		{"edge_cache_guest_fetches_refused_total", "Static files not considered for a fetch without cookies (limit reached).", &s.GuestsRefused},
		{"edge_cache_background_total", "Background revalidations.", &s.Background},
		{"edge_cache_stale_on_error_total", "Stale responses served on origin failure.", &s.StaleOnError},
		{"edge_cache_uncacheable_total", "Uncacheable responses fetched.", &s.Uncacheable},
		{"edge_cache_hit_for_miss_total", "Requests not collapsed after an uncacheable response.", &s.HitForMiss},
		{"edge_cache_groups_refused_total", "Responses not cached (too many cache tags).", &s.GroupsRefused},
		{"edge_cache_graphql_limited_total", "GraphQL requests not cached (size or concurrency limit).", &s.GraphQLLimited},
		{"edge_cache_graphql_hashes_evicted_total", "Persisted query hashes evicted.", &s.GraphQLEvicted},
		{"edge_cache_sliced_total", "Responses cached in slices.", &s.Sliced},
		{"edge_cache_slices_void_total", "Sliced responses discarded because the origin's file changed.", &s.SlicesVoid},
		{"edge_cache_sources_refused_total", "Origin responses closed after one slice (limit reached).", &s.SourcesRefused},
		{"edge_cache_variants_reset_total", "URLs evicted for having too many variants.", &s.VariantsReset},
		{"edge_cache_invalidated_total", "URLs and tags invalidated by unsafe methods.", &s.Invalidated},
		{"edge_cache_invalidation_groups_cut_total", "Tag invalidations truncated to 256 tags.", &s.InvalidGroupsCut},
		{"edge_cache_invalidations_shared_total", "Invalidations widened by a hash collision.", &purges.InvalidShared},
		{"edge_cache_invalidations_unsaved_total", "Failed attempts to save invalidations.", &purges.InvalidUnsaved},
		{"edge_cache_fenced_found_total", "Lookups that found a fenced response.", &purges.FencedFound},
		{"edge_cache_purged_found_total", "Lookups that found a purged response.", &purges.PurgedFound},
		{"edge_cache_purges_full_total", "Purges delayed by a full purge table.", &purges.PurgesFull},
		{"edge_cache_sweeps_total", "Sweeps that delete purged objects.", &purges.Sweeps},
		{"edge_cache_sweeps_failed_total", "Sweeps that failed and are retried.", &purges.SweepsFailed},
		{"edge_cache_swept_total", "Purged objects deleted.", &purges.Swept},
		{"edge_cache_encoded_total", "Compressed copies cached.", &s.Encoded},
		{"edge_cache_encoded_saved_bytes_total", "Bytes saved by compression, counted once per copy.", &s.EncodedSaved},
		{"edge_cache_encodings_streamed_total", "Bodies compressed while they were sent.", &proxied.Streams},
		{"edge_cache_encodings_vain_total", "Bodies left uncompressed (saving too small).", &s.EncodingsVain},
		{"edge_cache_encodings_failed_total", "Compressed copies that could not be stored.", &s.EncodingsFailed},
		{"edge_cache_decodings_refused_total", "Requests proxied uncached (decompression limit reached).", &s.DecodingsRefused},
		{"edge_cache_decodings_failed_total", "Failed decompressions: corrupt or too large.", &s.DecodingsFailed},
		{"edge_cache_clients_gone_total", "Clients that disconnected mid-response.", &proxied.ClientsDropped},
	} {
		emit.counter(c.name, c.help, c.count.Load())
	}
	emit.counter("edge_cache_encodings_dropped_total", "Compressions skipped (limit reached).", s.EncodingsDropped.Load()+proxied.StreamsRefused.Load())
}

func (emit emitter) store(s store.Stats) {
	m := &s.Memory
	memory := []admin.Label{{Name: "tier", Value: "memory"}, {Name: "directory"}}
	emit.gauge("edge_store_objects", helpObjects, float64(m.Objects), memory...)
	emit.gauge("edge_store_bytes", helpBytes, float64(m.Used), memory...)
	emit.gauge("edge_store_max_bytes", helpMaxBytes, float64(m.Budget), memory...)
	emit.gauge("edge_store_memory_body_bytes", "Off-heap memory for bodies, including free space.", float64(m.Bodies))
	emit.gauge("edge_store_memory_free_bytes", "Free body memory.", float64(m.Free))
	emit.gauge("edge_store_head_bytes", "Memory for headers of disk objects.", float64(s.HeadBytes))
	emit.gauge("edge_store_memory_fills", "Bodies being written to memory.", float64(m.Fills))
	for _, c := range []struct {
		name, help string
		value      int64
	}{
		{"edge_store_memory_hits_total", "Memory hits.", m.Hits},
		{"edge_store_memory_misses_total", "Memory misses.", m.Misses},
		{"edge_store_memory_commits_total", "Objects stored in memory.", m.Commits},
		{"edge_store_memory_removes_total", "Objects explicitly removed from memory.", m.Removes},
		{"edge_store_memory_evictions_total", "Objects evicted from memory.", m.Evictions},
		{"edge_store_memory_evicted_bytes_total", "Body bytes evicted from memory.", m.EvictedBytes},
		{"edge_store_memory_full_total", "Memory writes refused (nothing evictable).", m.Full},
		{"edge_store_promotions_total", "Objects promoted from disk to memory.", s.Promotions},
		{"edge_store_promoted_bytes_total", "Bytes promoted to memory.", s.PromotedBytes},
		{"edge_store_head_hits_total", "Disk lookups that found the header in memory.", s.HeadHits},
		{"edge_store_loads_refused_total", "Disk hits left to a handler because the buffers for inline disk hits were full.", s.LoadsRefused},
		{"edge_store_copies_total", "Objects copied to disk.", s.CopiesMade},
		{"edge_store_copies_dropped_total", "Copies to disk dropped (queue full).", s.CopiesDropped},
		{"edge_store_copies_failed_total", "Failed copies to disk.", s.CopiesFailed},
		{"edge_store_spills_total", "Fills moved from memory to disk.", s.Spills},
		{"edge_store_not_admitted_total", "Large objects not admitted to disk.", s.Refused},
		{"edge_store_outdated_kept_total", "Failed removals of outdated disk objects.", s.OutdatedKept},
	} {
		emit.counter(c.name, c.help, uint64(c.value))
	}
	emit.gauge("edge_store_copies_pending", "Pending copies to disk.", float64(s.CopiesPending))
	emit.counter("edge_store_policy_dropped_total", "Eviction policy updates dropped (queue full).",
		uint64(m.SamplesDropped), admin.Label{Name: "what", Value: "samples"})
}

func (emit emitter) disk(s store.DiskStats) {
	emit.gauge("edge_store_disk_buffered_bytes", "Memory for disk write buffers.", float64(s.BufferedBytes))
	emit.gauge("edge_store_disk_filter_bytes", "Memory for admission filters.", float64(s.FilterBytes))
	emit.counter("edge_store_disk_buffers_full_total", "Writes refused (buffers full).", uint64(s.BuffersFull))
	for i := range s.Directories {
		emit.directory(&s.Directories[i])
	}
}

func (emit emitter) directory(d *store.DirectoryStats) {
	directory := admin.Label{Name: "directory", Value: d.Path}
	disk := []admin.Label{{Name: "tier", Value: "disk"}, directory}
	emit.gauge("edge_store_objects", helpObjects, float64(d.Objects), disk...)
	emit.gauge("edge_store_bytes", helpBytes, float64(d.BytesUsed), disk...)
	emit.gauge("edge_store_max_bytes", helpMaxBytes, float64(d.BytesMax), disk...)
	emit.gauge("edge_store_disk_filled_bytes", "Segment bytes holding records; edge_store_bytes includes reserved space.", float64(d.BytesFilled), directory)
	for _, state := range []string{"serving", "full", "broken"} {
		value := 0.0
		if d.State == state {
			value = 1
		}
		emit.gauge("edge_store_disk_state", "1 for the current state: serving, full or broken.", value,
			directory, admin.Label{Name: "state", Value: state})
	}
	for _, g := range []struct {
		name, help string
		value      int64
	}{
		{"edge_store_disk_slices", "Slices on disk.", int64(d.Slices)},
		{"edge_store_disk_segments", "Segment files.", int64(d.Segments)},
		{"edge_store_disk_pinned_bytes", "Evicted segment bytes still being read.", d.BytesPinned},
		{"edge_store_disk_index_bytes", "Index memory.", d.IndexBytes},
		{"edge_store_disk_backlog_bytes", "Bytes queued for writing.", d.BacklogBytes},
		{"edge_store_disk_open_files", "Open segment files.", d.OpenFiles},
	} {
		emit.gauge(g.name, g.help, float64(g.value), directory)
	}
	for _, c := range []struct {
		name, help string
		value      int64
	}{
		{"edge_store_disk_stored_total", "Objects stored on disk.", d.Stored},
		{"edge_store_disk_freshened_total", "Headers replaced on disk.", d.Freshened},
		{"edge_store_disk_written_bytes_total", "Bytes written to disk.", d.BytesWritten},
		{"edge_store_disk_read_bytes_total", "Body bytes read, verified or sent.", d.BytesRead},
		{"edge_store_disk_sent_bytes_total", "Body bytes sent with sendfile.", d.BytesSent},
		{"edge_store_disk_read_timeouts_total", "Reads given up because the disk was too slow.", d.ReadTimeouts},
		{"edge_store_disk_over_rate_total", "Objects rejected by write_rate.", d.OverRate},
		{"edge_store_disk_first_requests_total", "Objects not admitted on their first request.", d.FirstTimers},
		{"edge_store_disk_collisions_total", "Key hash collisions.", d.Collisions},
		{"edge_store_disk_unreadable_total", "Objects dropped for an unreadable header.", d.Unprepared},
		{"edge_store_disk_removals_lost_total", "Removals not recorded (writes stalled).", d.RemovalsLost},
		{"edge_store_disk_segments_lost_total", "Segments that were damaged, missing, unreadable or unwritable.", d.SegmentsLost},
		{"edge_store_disk_emptied_total", "Times the directory was emptied: damaged, restored or behind on purges.", d.Emptied},
		{"edge_store_disk_segments_reclaimed_total", "Segments reclaimed.", d.Reclaimed},
		{"edge_store_disk_segments_torn_total", "Incomplete segments truncated at startup.", d.Torn},
		{"edge_store_disk_kept_total", "Popular objects rewritten from reclaimed segments.", d.TakenBack},
		{"edge_store_disk_kept_bytes_total", "Bytes rewritten from reclaimed segments.", d.TakenBackBytes},
		{"edge_store_disk_evictions_total", "Objects evicted from disk.", d.Evicted},
	} {
		emit.counter(c.name, c.help, uint64(c.value), directory)
	}
	for _, dropped := range []struct {
		reason string
		value  int64
	}{{"backlog", d.BacklogFull}, {"room", d.NoRoom}, {"index", d.IndexFull}} {
		emit.counter("edge_store_disk_dropped_total", "Objects dropped before being written.", uint64(dropped.value),
			directory, admin.Label{Name: "reason", Value: dropped.reason})
	}
	for _, failed := range []struct {
		operation string
		value     int64
	}{{"open", d.OpenErrors}, {"write", d.WriteErrors}, {"sync", d.SyncErrors}, {"read", d.ReadErrors}, {"checksum", d.ChecksumErrors}} {
		emit.counter("edge_store_disk_errors_total", "Disk I/O errors.", uint64(failed.value),
			directory, admin.Label{Name: "operation", Value: failed.operation})
	}
}

func (emit emitter) origin(name string, s *origin.Stats) {
	label := admin.Label{Name: "origin", Value: name}
	emit.counter("edge_origin_requests_total", "Origin requests.", s.Requests.Load(), label)
	for i := range s.Errors {
		// Most kinds never occur, so zero counters are omitted.
		if n := s.Errors[i].Load(); n > 0 {
			emit.counter("edge_origin_errors_total", "Failed requests and truncated bodies (RFC 9209 error types).", n,
				label, admin.Label{Name: "kind", Value: string(origin.Kinds[i])})
		}
	}
	emit.counter("edge_origin_canceled_total", "Requests canceled by this node.", s.Canceled.Load(), label)
	emit.counter("edge_origin_repeated_total", "Requests resent after a keep-alive connection closed.", s.Repeated.Load(), label)
	emit.histogram("edge_origin_header_seconds", "Time to response header, including connection wait.",
		origin.LatencyBounds[:], s.HeaderTime.Buckets[:], s.HeaderTime.Sum.Load(), label)
	emit.gauge("edge_origin_active", "Requests in flight.", float64(s.Active.Load()), label)
	emit.gauge("edge_origin_waiting", "Requests waiting for a connection.", float64(s.Waiting.Load()), label)
	emit.gauge("edge_origin_connections", "Open connections, including idle.", float64(s.ConnectionsOpen.Load()), label)
	emit.counter("edge_origin_connections_dialed_total", "Connections opened.", s.ConnectionsDialed.Load(), label)
	emit.counter("edge_origin_files_refused_total", "Connections and files not opened, near the open file limit.", s.FilesRefused.Load(), label)
	emit.counter("edge_origin_received_bytes_total", "Bytes received, including headers and TLS.", s.BytesReceived.Load(), label)
	emit.counter("edge_origin_sent_bytes_total", "Bytes sent, including headers and TLS.", s.BytesSent.Load(), label)
	emit.retries(name, s)
}
