package metrics

// cache.go has the metrics of the cache, the store, images and preloads.

import (
	"time"

	"edgecdn/admin"
	"edgecdn/cache"
	"edgecdn/cache/preload"
	"edgecdn/cache/purged"
	"edgecdn/cache/store"
	"edgecdn/origin/proxy"
)

// Help texts of the metrics that both store tiers share.
const (
	helpObjects  = "Cached objects."
	helpBytes    = "Cache space used."
	helpMaxBytes = "Cache capacity."
)

func (emit Emitter) Cache(s *cache.Stats, proxied *proxy.Stats, purges *purged.Stats) {
	emit.sharedEvents(&proxied.SharedEvents)
	for i, kind := range purged.Kinds {
		emit.Counter("edge_cache_purges_total", "Purges applied.", purges.Purges[i].Load(), admin.Label{Name: "kind", Value: kind})
	}
	emit.Counter("edge_cache_encodings_dropped_total", "Compressions skipped (limit reached).", s.EncodingsDropped.Load()+proxied.StreamsRefused.Load())
	emit.Tagged(s)
	emit.Tagged(proxied)
	emit.Tagged(purges)
}

func (emit Emitter) Store(s store.Stats) {
	m := &s.Memory
	memory := []admin.Label{{Name: "tier", Value: "memory"}, {Name: "directory"}}
	emit.Gauge("edge_store_objects", helpObjects, float64(m.Objects), memory...)
	emit.Gauge("edge_store_bytes", helpBytes, float64(m.Used), memory...)
	emit.Gauge("edge_store_max_bytes", helpMaxBytes, float64(m.Budget), memory...)
	emit.Counter("edge_store_policy_dropped_total", "Eviction policy updates dropped (queue full).",
		uint64(m.SamplesDropped), admin.Label{Name: "what", Value: "samples"})
	emit.Tagged(m)
	emit.Tagged(s)
}

func (emit Emitter) Disk(s store.DiskStats) {
	for i := range s.Directories {
		emit.Directory(&s.Directories[i])
	}
	emit.shareRefusals(SharedWriteBuffers, uint64(s.BuffersOverShare))
	emit.ShareHolders(SharedWriteBuffers, s.BufferHolders)
	emit.Tagged(s)
}

func (emit Emitter) Directory(d *store.DirectoryStats) {
	directory := admin.Label{Name: "directory", Value: d.Path}
	disk := []admin.Label{{Name: "tier", Value: "disk"}, directory}
	emit.Gauge("edge_store_objects", helpObjects, float64(d.Objects), disk...)
	emit.Gauge("edge_store_bytes", helpBytes, float64(d.BytesUsed), disk...)
	emit.Gauge("edge_store_max_bytes", helpMaxBytes, float64(d.BytesMax), disk...)
	for _, state := range []string{"serving", "full", "broken"} {
		value := 0.0
		if d.State == state {
			value = 1
		}
		emit.Gauge("edge_store_disk_state", "1 for the current state: serving, full or broken.", value,
			directory, admin.Label{Name: "state", Value: state})
	}
	for _, dropped := range []struct {
		reason string
		value  int64
	}{{"backlog", d.BacklogFull}, {"room", d.NoRoom}, {"index", d.IndexFull}} {
		emit.Counter("edge_store_disk_dropped_total", "Objects dropped before being written.", uint64(dropped.value),
			directory, admin.Label{Name: "reason", Value: dropped.reason})
	}
	for _, failed := range []struct {
		operation string
		value     int64
	}{{"open", d.OpenErrors}, {"write", d.WriteErrors}, {"sync", d.SyncErrors}, {"read", d.ReadErrors}, {"checksum", d.ChecksumErrors}} {
		emit.Counter("edge_store_disk_errors_total", "Disk I/O errors.", uint64(failed.value),
			directory, admin.Label{Name: "operation", Value: failed.operation})
	}
	emit.Tagged(d, directory)
}

// ImagesTotal is the name of the counter of image jobs.
const ImagesTotal = "edge_images_total"

func (emit Emitter) Images(s *cache.ImageStats, cpu time.Duration) {
	result := func(name string, count uint64) {
		emit.Counter(ImagesTotal, "Jobs that convert an image, or get the copy from its owner.", count, admin.Label{Name: "result", Value: name})
	}
	result("converted", s.Converted.Load())
	result("received", s.Received.Load())
	result("no_gain", s.NoGain.Load())
	result("unfit", s.Unfit.Load())
	result("low_memory", s.LowMemory.Load())
	result("failed", s.Failed.Load())
	result("dropped", s.Dropped.Load())
	emit(admin.Sample{
		Name: "edge_images_cpu_seconds_total", Help: "CPU time of image workers.", Kind: admin.Counter,
		Value: cpu.Seconds(),
	})
	emit.Tagged(s)
}

func (emit Emitter) Preloads(s *preload.Stats) {
	for result, count := range map[string]uint64{"stored": s.Stored.Load(), "cached": s.Cached.Load(), "failed": s.Failed.Load()} {
		emit.Counter("edge_preload_urls_total", "URLs preloaded, counted once per PoP.", count, admin.Label{Name: "result", Value: result})
	}
	emit.Tagged(s)
}
