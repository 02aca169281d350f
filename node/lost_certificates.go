package node

// lost_certificates.go reports configured names that had a certificate and now have none. A name that never
// had one may be meant for plain HTTP.

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"edgecdn/admin/view"
)

const coverageCheckInterval = 15 * time.Second

// coverageMonitor remembers which of the configured names have had a certificate. The zero value is ready.
type coverageMonitor struct {
	mu          sync.Mutex
	everCovered map[string]bool
}

func (m *coverageMonitor) problems(names []string, isCovered func(name string) bool) (all []view.Problem) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := make(map[string]bool, len(m.everCovered))
	for _, name := range names {
		name = normalHostName(name)
		covered := isCovered(name)
		next[name] = covered || m.everCovered[name]
		if next[name] && !covered {
			const detail = "HTTPS clients get an error: see edge certs; if this is intended, run edge restart"
			all = append(all, certificateLost.Problem(detail, time.Time{}, name))
		}
	}
	m.everCovered = next
	return all
}

func normalHostName(name string) string { return strings.TrimSuffix(strings.ToLower(name), ".") }

func (n *node) lostCertificateProblems() []view.Problem {
	names := slices.DeleteFunc(slices.Clone(n.reloader.Current().Server.HostNames), func(name string) bool {
		return n.certs.ServesOnDemand(normalHostName(name)) // it ends when its customer leaves
	})
	return n.coverage.problems(names, func(name string) bool {
		return n.server.HasCertificateFile(name) || len(n.certs.Certificates(name)) > 0
	})
}

// watchCoverage notes the covered names regularly, because nobody may ask for problems before one is lost.
func (n *node) watchCoverage(ctx context.Context) error {
	for {
		n.lostCertificateProblems()
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(coverageCheckInterval):
		}
	}
}
