package e2e

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestFirstTokenExplainsHowToKeepAccess(t *testing.T) {
	t.Parallel()
	n, file := startConfigured(t, `data: "{data}"
server: {http: ["{http}"], https: ["{https}"]}
origins: {web: {url: "http://`+freeAddress(t)+`"}}
hosts: [{names: [www.example.com], origin: web}]
admin:
  listen: "{admin}"
`)
	command := func(args ...string) (stdout, stderr string) {
		stdout, stderr, _ = run(t, filepath.Join(binDir, "edge"), append(args, "--data", n.dataDir)...)
		return stdout, stderr
	}
	printed, warning := command("token", "new", "prometheus", "--scope", "read")
	wantAll(t, warning, "admin.tokens disables the generated admin.token")
	_, entry, _ := strings.Cut(printed, "admin:\n")
	entry, _, _ = strings.Cut(entry, "\n\n")
	writeFile(t, file, readText(t, file)+entry+"\n")
	eventually(t, "the error names admin.tokens", func() bool {
		_, refusal := command("status")
		return strings.Contains(refusal, "not in admin.tokens")
	})
	n.awaitOutput(t, "admin.tokens has disabled the generated token")

	_, keep, _ := strings.Cut(warning, ":\n\n")
	writeFile(t, file, readText(t, file)+keep)
	eventually(t, "the generated token works again", func() bool {
		_, refusal := command("purge", "--all")
		return refusal == ""
	})

	if _, warning = command("token", "new", "ci", "--scope", "purge"); warning != "" {
		t.Errorf("with entries in admin.tokens: got %q, want no warning", warning)
	}

	// Without a local node, the warning has a command instead.
	_, warning, _ = run(t, filepath.Join(binDir, "edge"), "token", "new", "prometheus", "--scope", "read", "--data", t.TempDir())
	_, suggested, _ := strings.Cut(warning, "\n  edge ")
	wantAll(t, edge(t, strings.Fields(suggested)...), `scopes: \["purge", "purge:all", "read", .*"config"`)
}
