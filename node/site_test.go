package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"edgecdn/config"
)

// ruleSite is a node in front of scripted origins and a directory of files.
type ruleSite struct {
	*node
	t   testing.TB
	dir string
}

// startRuleSite runs a configuration in which WEB and API are the URLs of scripted origins
// and DIR is a directory with the files. A file is "NAME=CONTENT", or "NAME" if its name is
// its content.
func startRuleSite(t testing.TB, yaml string, files ...string) *ruleSite {
	t.Helper()
	s := &ruleSite{t: t, dir: t.TempDir()}
	s.writeFiles(files...)
	if !strings.Contains(yaml, "\nadmin:") {
		yaml += "\nadmin: {listen: \"off\"}"
	}
	if !strings.Contains(yaml, "\nserver:") {
		yaml += "\nserver: {http: [\"127.0.0.1:0\"], access_log: {format: off}, forwarded: {trust: [127.0.0.1]}}"
	}
	yaml += "\ndata: DIR/data\n"
	s.writeFiles("edge.yaml=" + strings.NewReplacer("WEB", startScriptedOrigin(t, "web"), "API", startScriptedOrigin(t, "api"), "DIR", s.dir).Replace(yaml))
	file := filepath.Join(s.dir, "edge.yaml")
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	s.node = startServing(t, cfg, file)
	return s
}

// writeFiles dates the files back, because a file's ETag changes from weak to strong when it is a second old.
func (s *ruleSite) writeFiles(files ...string) {
	modified := time.Now().Add(-2 * time.Second)
	for _, file := range files {
		name, content, ok := strings.Cut(file, "=")
		if !ok {
			content = name
		}
		name = filepath.Join(s.dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			s.t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(content+"\n"), 0o600); err != nil {
			s.t.Fatal(err)
		}
		if err := os.Chtimes(name, modified, modified); err != nil {
			s.t.Fatal(err)
		}
	}
}

// expect sends requests to a host and checks the responses. The lines have the format of
// migrationCases.
func (s *ruleSite) expect(host string, lines ...string) {
	s.t.Helper()
	for _, mismatch := range s.mismatches(host, lines) {
		s.t.Errorf("%s: %s", host, mismatch)
	}
}

// mismatches sends the requests of the lines, and describes each response that differs from its line.
func (s *ruleSite) mismatches(host string, lines []string) []string {
	s.t.Helper()
	var mismatches []string
	listeners, _ := s.server.Addresses()
	for _, line := range lines {
		if problem := checkExchange(s.t, listeners[0], host, line); problem != "" {
			mismatches = append(mismatches, line+"\n  "+problem)
		}
		// A client can have the whole body just before the response is stored.
		for deadline := time.Now().Add(time.Minute); s.cache.Stats().Fills.Load() > 0 && time.Now().Before(deadline); {
			<-time.After(time.Millisecond)
		}
	}
	return mismatches
}
