package node

// images.go connects the workers that convert images, and reports on them.

import (
	"log/slog"
	"time"

	"edgecdn/cache/compress"
	"edgecdn/cache/images"
	"edgecdn/config"
	"edgecdn/internal/machine"
	"edgecdn/node/memory"
	"edgecdn/request/route"
)

const (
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
