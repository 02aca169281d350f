package e2e

import (
	"os"
	"path/filepath"
)

// addRuleFiles gives every file of a site a second path through _redirects.
func addRuleFiles(d dice, s *comboSite) {
	redirects := lentFolderRewrites + "/offers/today /offers/index.html 200\n/mirror/* /:splat " + oneOf(d, "200", "200!")
	noError(s.round.t, os.WriteFile(filepath.Join(s.directory, "_redirects"), []byte(redirects), 0o644))
	s.aliasPrefixes = append(s.aliasPrefixes, "/mirror")
	s.serve(comboResource{path: "/offers/index.html", aliases: []string{"/offers/today"}})
}

// comboHeaderRules are the rules in _headers. They follow a stamped document, by which the oracle would
// recognize the file if it were served.
const comboHeaderRules = "\n/*\n  Cache-Control: public, max-age=3600\n"
