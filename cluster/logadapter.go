package cluster

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"time"
)

const (
	warningRepeatInterval = 10 * time.Minute // minimum interval between equal warnings about one host
	trackedWarningsMax    = 64
	wrongSecretWarning    = "refused a node with another secret: if the node is yours, give it this cluster's secret; otherwise block it with a firewall"
	wrongLabelWarning     = "refused a node of another cluster: if the node is yours, give it this cluster's label"
	queueFullWarning      = "gossip queue full: messages dropped"
)

// logAdapter forwards memberlist's log to slog. Refused nodes and full queues become warnings, at most
// one per cause and host in ten minutes. All other lines are logged at debug level.
type logAdapter struct {
	log   *slog.Logger
	stats *Stats

	mu         sync.Mutex
	lastLogged map[string]time.Time
}

// Write logs one line from memberlist.
func (b *logAdapter) Write(line []byte) (int, error) {
	text := string(bytes.TrimSpace(line))
	from := ""
	if _, after, ok := strings.Cut(text, "from="); ok {
		from, _, _ = strings.Cut(after, " ")
	}
	switch {
	case strings.Contains(text, "acceptable label"):
		b.stats.GossipRefused.Add(1)
		b.warnOnce("label", from, wrongLabelWarning, text)
	case strings.Contains(text, "installed keys could decrypt"), strings.Contains(text, "Decrypt packet failed"),
		strings.Contains(text, "remote state is not encrypted"):
		b.stats.GossipRefused.Add(1)
		b.warnOnce("secret", from, wrongSecretWarning, text)
	case strings.Contains(text, "queue full"):
		b.stats.GossipDropped.Add(1)
		b.warnOnce("queue", "", queueFullWarning, text)
	default:
		b.log.Debug(text)
	}
	return len(line), nil
}

// warnOnce logs a warning, unless it recently logged one for the same category and host. It logs at
// most trackedWarningsMax warnings in ten minutes, however many addresses a sender uses.
func (b *logAdapter) warnOnce(category, from, text, detail string) {
	host, _, _ := strings.CutLast(from, ":")
	now := time.Now()
	b.mu.Lock()
	key := category + " " + host
	if b.lastLogged == nil {
		b.lastLogged = make(map[string]time.Time)
	}
	for k, t := range b.lastLogged {
		if now.Sub(t) > warningRepeatInterval {
			delete(b.lastLogged, k)
		}
	}
	_, already := b.lastLogged[key]
	already = already || len(b.lastLogged) >= trackedWarningsMax
	if !already {
		b.lastLogged[key] = now
	}
	b.mu.Unlock()
	if already {
		b.log.Debug(detail)
		return
	}
	b.log.Warn(text, "from", from, "detail", detail)
}
