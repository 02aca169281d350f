package origin

// file_faults.go lets an origin whose directory or files cannot be used fail alone.

import (
	"context"
	"iter"
	"log/slog"
	"reflect"
	"slices"
	"time"

	"edgecdn/internal/sitefile"
)

// directoryCheckInterval is how often a directory that could not be opened is tried again without a request.
const directoryCheckInterval = 2 * time.Second

// Files returns the paths of the files and the directory that the origin needs.
func (c *Config) Files() []string {
	paths := []string{c.Directory, c.Certificate, c.Key, c.CA}
	if c.S3 != nil {
		paths = append(paths, c.S3.SecretFile)
	}
	return slices.DeleteFunc(paths, func(path string) bool { return path == "" })
}

// Tolerate lets later calls of Apply accept origins with the faults that tolerance allows.
func (t *Transport) Tolerate(tolerance sitefile.Tolerance) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tolerance = tolerance
}

// loadUpstream is like reloadUpstream, but tolerates faults of files. The origin then keeps the content that it has
// read, unless its settings have changed. Without that content, it fails all requests.
func (t *Transport) loadUpstream(old *upstream, cfg Config, files *pemReader, log *slog.Logger) (*upstream, error) {
	up, err := t.reloadUpstream(old, cfg, files, log)
	if err == nil || cfg.Directory != "" || len(cfg.Files()) == 0 {
		return up, err
	}
	cfg = cfg.WithDefaults()
	fault := sitefile.NewFault(err, cfg.Files()...)
	fault.HasSubstitute = old != nil && old.pool != nil && reflect.DeepEqual(old.cfg, cfg)
	if !t.tolerance.Allows(fault) {
		return nil, err
	}
	files.faults = append(files.faults, fault)
	if fault.HasSubstitute {
		return old, nil
	}
	return &upstream{cfg: cfg, stats: statsOf(old), lacksFile: true}, nil
}

// FileFaults yields the files and directories that origins do without.
func (t *Transport) FileFaults() iter.Seq[sitefile.Fault] {
	faults := slices.Clone(*t.fileFaults.Load())
	for _, up := range *t.upstreams.Load() {
		if err := up.directoryError(); err != nil {
			faults = append(faults, sitefile.Fault{Path: up.cfg.Directory, Err: err})
		}
	}
	return slices.Values(faults)
}

func (up *upstream) directoryError() error {
	if up.directory == nil {
		return nil
	}
	return up.directory.Err()
}

// recheckDirectories notices that a directory is back, also on a node that gets no requests for it.
func (t *Transport) recheckDirectories(ctx context.Context) {
	ticks := time.Tick(directoryCheckInterval)
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		}
		for _, up := range *t.upstreams.Load() {
			if up.directoryError() != nil && ctx.Err() == nil {
				up.directory.Recheck()
			}
		}
	}
}
