package purge

// preload.go reads most of the log in the new process of a restart, while the old one still serves.

import "log/slog"

// Preloaded holds the finished segments of a log, which never change.
type Preloaded struct{ log *Log }

// Preload reads the log while another process writes it, and calls progress for each segment. After any
// problem it returns nil, and Open handles the log as usual.
func Preload(cfg Config, progress func(), log *slog.Logger) *Preloaded {
	return preload(cfg, progress, log, defaultTuning)
}

func preload(cfg Config, progress func(), log *slog.Logger, t tuning) *Preloaded {
	file, found, err := openHead(t.fs, cfg.Dir)
	if err != nil {
		return nil
	}
	defer file.file.Close()
	l, h := newLog(cfg, log, t), file.head
	l.head = file
	l.loadCheckpoints(&h)
	if _, err := l.loadFinishedSegments(&h, progress); err != nil || !found || len(l.segments) == 0 {
		return nil
	}
	return &Preloaded{l}
}

// takeIfCurrent returns the preloaded log, or nil if h shows that it has been trimmed or replaced since.
func (p *Preloaded) takeIfCurrent(h *head) *Log {
	if p == nil || p.log == nil {
		return nil
	}
	l := p.log
	p.log = nil
	if l.Incarnation() != h.incarnation || l.segments[0].sequence != h.firstSegment || l.segments[len(l.segments)-1].sequence > h.lastSegment {
		return nil
	}
	return l
}
