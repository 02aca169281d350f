package node

// logsend.go connects the delivery of the access log to the origins, the problems and the metrics.

import (
	"cmp"
	"io"
	"path/filepath"
	"time"

	"edgecdn/admin/view"
	"edgecdn/config"
	"edgecdn/server/logsend"
)

const (
	// logsLateAfter is how long a destination may lag before that is a problem.
	logsLateAfter = 5 * time.Minute
	// logDropShownFor is how long a dropped line is a problem.
	logDropShownFor = 5 * time.Minute
)

func (n *node) newLogSender(cfg *config.Config) {
	n.logSender = logsend.New(logsend.Config{
		Dir: filepath.Join(cfg.Data, "logs"), Node: cfg.Node, Destinations: cfg.Server.AccessLog.Send, Origins: n.origin,
	}, n.log)
}

// logSpool returns nil unless the access log has destinations.
func (n *node) logSpool(cfg *config.Config) io.WriteCloser {
	if len(cfg.Server.AccessLog.Send) == 0 {
		return nil
	}
	return n.logSender.Writer()
}

// sendLastLogs runs after the last request of the node, whose disk may not outlast it.
func (n *node) sendLastLogs() {
	n.tasks.logs.cancel()
	n.logSender.Flush(n.tasks.ctx)
}

func logDeliveryProblems(destinations []logsend.State, now time.Time) (all []view.Problem) {
	for _, d := range destinations {
		switch {
		case d.WaitingSince.IsZero():
		case !d.RefusingSince.IsZero():
			all = append(all, logsRefused.Problem(d.LastError, d.RefusingSince, d.Origin))
		case now.Sub(d.WaitingSince) >= logsLateAfter:
			detail := cmp.Or(d.LastError, "it is slower than the log")
			all = append(all, logsLate.Problem(detail, d.WaitingSince, d.Origin))
		}
		if !d.LastDropAt.IsZero() && now.Sub(d.LastDropAt) < logDropShownFor {
			detail := "it takes other lines, but answers these with " + d.LastDropAnswer
			p := logLinesDropped.Problem(detail, d.LastDropAt, d.Origin)
			p.LastSeen = d.LastDropAt
			all = append(all, p)
		}
	}
	return all
}
