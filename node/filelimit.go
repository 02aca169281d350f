package node

import (
	"log/slog"
	"syscall"

	"edgecdn/config"
	"edgecdn/internal/machine"
)

// filesBeside is for what is open beside connections: segments of the store, logs, listeners.
const nonConnectionFiles = 256

// warnOfFiles says so where the limit of open files is reached before those of connections.
func warnIfFileLimitLow(cfg *config.Config, log *slog.Logger) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return // nothing is known
	}
	wanted := cfg.Server.Limits.Connections + nonConnectionFiles
	for name := range cfg.Streams {
		wanted += 2 * cfg.Streams[name].Limits.Sessions // to the client and to the endpoint
	}
	wanted += wanted / (machine.FilesReserveShare - 1)
	if limit.Cur < uint64(wanted) {
		log.Warn("open file limit is too low for server.limits.connections and stream sessions: raise it (LimitNOFILE=, ulimit -n), or lower those settings",
			"limit", limit.Cur, "wanted", wanted)
	}
}
