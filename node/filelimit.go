package node

import (
	"log/slog"
	"syscall"

	"edgecdn/config"
	"edgecdn/internal/machine"
)

// nonConnectionFiles estimates the file descriptors for store segments, logs and listeners.
const nonConnectionFiles = 256

// warnIfFileLimitLow logs a warning if the open file limit would be reached before the configured
// connection and session limits.
func warnIfFileLimitLow(cfg *config.Config, log *slog.Logger) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return // the limit is unknown
	}
	wanted := cfg.Server.Limits.Connections + nonConnectionFiles
	for name := range cfg.Streams {
		wanted += 2 * cfg.Streams[name].Limits.Sessions // one socket to the client, one to the endpoint
	}
	wanted += wanted / (machine.FilesReserveDivisor - 1)
	if limit.Cur < uint64(wanted) {
		log.Warn("open file limit is too low for server.limits.connections and stream sessions: raise it (LimitNOFILE=, ulimit -n), or lower those settings",
			"limit", limit.Cur, "wanted", wanted)
	}
}
