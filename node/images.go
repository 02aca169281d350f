package node

// images.go connects the workers that convert images, and reports on them.

import (
	"log/slog"
	"time"

	"edgecdn/admin"
	"edgecdn/cache"
	"edgecdn/cache/compress"
	"edgecdn/cache/images"
	"edgecdn/config"
	"edgecdn/internal/machine"
	"edgecdn/node/memory"
	"edgecdn/request/route"
)

const (
	imagesMetric = "edge_images_total"
	// Jobs that end badly are a problem after imageProblemDelay, because an empty cache drops some, and visitors still
	// get the originals. The trouble ends after imageProblemGap, which is longer than the pause after a failure.
	imageProblemDelay = 10 * time.Minute
	imageProblemGap   = 3 * time.Minute
	// imageCoresMin is the CPU quota below which workers delay requests: their idle priority does not spare the quota.
	imageCoresMin = 2
)

func newImagePool(guard *memory.Guard, log *slog.Logger) *images.Pool {
	total := machine.Memory()
	workers := compress.Workers(machine.Cores(), total)
	return images.NewPool(images.Config{Workers: workers, Memory: total, Available: guard.Available, Log: log})
}

func (n *node) logImageWarnings(cfg *config.Config) {
	if !route.UsesImages(cfg.Hosts) {
		return
	}
	if quota := machine.CPUQuota(); quota > 0 && quota < imageCoresMin {
		n.log.Warn("configuration: cache.images delays requests if the CPU quota is under two cores", "quota", quota)
	}
}

func (emit emitter) images(s *cache.ImageStats, cpu time.Duration) {
	result := func(name string, count uint64) {
		emit.counter(imagesMetric, "Jobs that convert an image, or get the copy from its owner.", count, admin.Label{Name: "result", Value: name})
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
	emit.tagged(s)
}
