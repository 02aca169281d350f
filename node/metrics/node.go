package metrics

// node.go has the metrics of the process, its configuration, its admin API and published sites.

import (
	"runtime"
	"sync/atomic"

	"edgecdn/admin"
	"edgecdn/node/memory"
	"edgecdn/publish"
)

func (emit Emitter) Admin(s *admin.Stats) {
	for _, refused := range []struct {
		reason string
		count  *atomic.Uint64
	}{{"host", &s.HostRefused}, {"token", &s.AuthFailures}, {"scope", &s.Forbidden}, {"token_rate", &s.TokenLimited}} {
		emit.Counter("edge_admin_refused_total", "Admin requests refused.", refused.count.Load(),
			admin.Label{Name: "reason", Value: refused.reason})
	}
	emit.Tagged(s)
}

func (emit Emitter) BuildInfo(version string) {
	emit.Gauge("edge_build_info", "Always 1.", 1,
		admin.Label{Name: "version", Value: version}, admin.Label{Name: "go", Value: runtime.Version()})
}

func (emit Emitter) Config(st admin.ConfigStatus) {
	emit.Gauge("edge_config_loaded_timestamp_seconds", "When the active configuration was loaded.", float64(st.Loaded.UnixMilli())/1000)
	emit.Counter("edge_config_reloads_total", "Successful reloads.", st.Reloads)
	emit.Counter("edge_config_reload_failures_total", "Failed reloads; the previous configuration stays active.", st.Failures)
	failed := 0.0
	if st.LastError != "" {
		failed = 1
	}
	emit.Gauge("edge_config_last_reload_failed", "1 if the last reload failed.", failed)
}

func (emit Emitter) MemoryGuard(g *memory.Guard) {
	emit.Gauge("edge_memory_available_bytes", "Memory left for new connections and requests.", float64(g.Available()))
	emit.Counter("edge_memory_cache_halved_total", "Times low memory halved the memory cache.", g.TierHalvings())
}

func (emit Emitter) Sites(sites *publish.Sites) {
	var versions, missing float64
	for _, site := range sites.Published() {
		st := site.Status()
		versions, missing = versions+float64(len(st.Versions)), missing+float64(st.MissingFiles)
	}
	s := sites.Stats()
	emit.Gauge("edge_publish_versions", "Stored versions of all sites.", versions)
	emit.Gauge("edge_publish_missing_files", "Files not yet on this node.", missing)
	emit.Counter("edge_publish_damaged_files_total", "Missing or corrupt files.", s.Damaged.Load()+sites.PreviewStats().Damaged.Load())
	emit.Counter("edge_publish_read_errors_total", "Failed reads of stored files, which are kept.", s.ReadErrors.Load()+sites.PreviewStats().ReadErrors.Load())
	emit.Counter("edge_publish_files_refused_total", "Files not opened, near the open file limit.", s.FilesRefused.Load()+sites.PreviewStats().FilesRefused.Load())
	emit.Counter("edge_publish_rules_evicted_total", "Parsed _headers and _redirects dropped from memory (limit reached).", s.RulesEvicted.Load()+sites.PreviewStats().RulesEvicted.Load())
	emit.Gauge("edge_publish_previews", "Active previews.", float64(len(sites.Previews())))
	emit.Gauge("edge_publish_preview_bytes", "Disk space counted against publish.previews.bytes.", float64(sites.PreviewStats().Bytes.Load()))
	emit.Counter("edge_publish_previews_expired_total", "Previews deleted after publish.previews.ttl.", sites.PreviewStats().Expired.Load())
	emit.shareRefusals(SharedPublishBytes, s.OverShare.Load())
	emit.shareRefusals(SharedPreviews, sites.PreviewStats().OverShare.Load())
	emit.Tagged(s)
}
