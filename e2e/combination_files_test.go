package e2e

// Probes for a directory without a TTL, whose files are hits until they change.

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"

	"edgecdn/internal/filechange"
)

var fileFixedConfigSites = []fixedConfigSite{
	{"edited-file", onDirectory, probeChangedFile(http.StatusOK, func(s *comboSite, folder string) error {
		next := s.round.oracle.document(s, s.resources[0], "")
		return os.WriteFile(filepath.Join(folder, "app.js"), []byte(next.body), 0o644)
	})},
	{"renamed-file", onDirectory, probeChangedFile(http.StatusOK, func(s *comboSite, _ string) error { return s.writeFiles() })},
	{"renamed-folder", onDirectory, probeChangedFile(http.StatusOK, func(s *comboSite, folder string) error {
		return errors.Join(os.Rename(folder, folder+".old"), s.writeFiles())
	})},
	{"deleted-file", onDirectory, probeChangedFile(http.StatusNotFound, func(_ *comboSite, folder string) error {
		return os.Remove(filepath.Join(folder, "app.js"))
	})},
	{"escaped-folder", onDirectory, probeChangedFile(http.StatusNotFound, func(s *comboSite, folder string) error {
		outside := filepath.Join(s.round.t.TempDir(), "outside")
		return errors.Join(os.Rename(folder, outside), os.Symlink(outside, folder))
	})},
}

// probeChangedFile lets a file become a hit in several forms. The very next responses must show its change.
func probeChangedFile(status int, change func(s *comboSite, folder string) error) func(dice, *comboSite) {
	forms := []comboProbe{
		memberA.withProtocol("h1"), sessionB.withProtocol("h2").with("Accept-Encoding", "gzip"),
		guestC.withProtocol("h3").with("Range", "bytes=0-299"),
	}
	return func(_ dice, s *comboSite) {
		delete(s.origin, "cache_control")
		s.serve(comboResource{path: "/assets/app.js", size: 3000, beforeProbes: func(scenario *comboScenario) {
			for _, p := range forms {
				scenario.await("an unchanged file is no hit", func() bool { return scenario.send(p).isHit() || !allowsProofs(s.directory) })
			}
			version := s.version.Add(1)
			if err := change(s, filepath.Join(s.directory, "assets")); err != nil {
				s.round.t.Error(err)
			}
			s.round.oracle.recordPurge(s, comboPurge{"change of a file", version, func(*comboVisit, *comboDocument) bool { return true }})
			for _, p := range forms {
				if status == http.StatusOK {
					scenario.send(p)
				} else {
					scenario.wantStatus(p, status)
				}
			}
		}})
	}
}

func allowsProofs(directory string) bool {
	f, _ := os.Open(directory)
	defer f.Close()
	local, _ := filechange.IsLocal(f)
	return local
}
