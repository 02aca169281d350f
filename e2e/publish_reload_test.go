package e2e

import (
	"strings"
	"syscall"
	"testing"
)

// reloadSite reloads the node with a new hosts section, and waits until path returns status.
func (n *node) reloadSite(t *testing.T, file, hosts, path, status string) {
	t.Helper()
	writeFile(t, file, n.expandPlaceholders(publishedConfig+hosts))
	noError(t, n.cmd.Process.Signal(syscall.SIGHUP))
	eventually(t, "the reload", func() bool { return strings.HasPrefix(n.statusAndBody(t, path), status) })
}

func TestRuleFilesAfterReload(t *testing.T) {
	t.Parallel()
	const hosts, preview = "hosts:\n- names: [www.example.com, '*.preview.example.com']\n  origin: published\n  previews: true\n", "a.preview.example.com"
	n, file := startConfigured(t, publishedConfig+hosts)
	n.publish(t, 0, siteDir(t, "staff/a.html", "live", "_redirects", "/raw/* /:splat 200!\nhttp://www.example.com/old /staff/a 200"))
	n.publish(t, 0, "--host", preview, siteDir(t, "staff/a.html", "draft", "_redirects", "/draft /staff/a 200", "_headers", "/*\n X-Robots-Tag: all"))
	n.wantOnHost(t, "www.example.com.:8080", "/old", "200 live")
	n.wantOnHost(t, "www.example.com", "/draft", "404")
	n.wantOnHost(t, preview, "/raw/staff/a", "404")
	for _, protection := range []string{"  routes: [{path: /staff/*, access: {allow: []}}]", "  rules: [{when: {path: [/staff/*]}, respond: {status: 403}}]"} {
		n.wantOnHost(t, "www.example.com", "/raw/staff/a", "200 live")
		n.wantOnHost(t, preview, "/draft", "200 draft")
		n.reloadSite(t, file, hosts+protection, "/staff/a", "403")
		n.wantOnHost(t, "www.example.com", "/raw/staff/a", "404")
		n.wantOnHost(t, preview, "/draft", "404")
		n.reloadSite(t, file, hosts, "/staff/a", "200")
	}
}

func TestPreviewsKeepTheWildcardsSite(t *testing.T) {
	t.Parallel()
	const hosts = "hosts:\n- names: ['*.example.com']\n  origin: published\n"
	n, file := startConfigured(t, publishedConfig+hosts)
	dist := siteDir(t, "index.html", "production")
	n.publish(t, 0, dist)
	n.reloadSite(t, file, hosts+"  previews: true", "/", "404")
	n.publish(t, 0, "--host", "*.example.com", "--export", dist+".tar")
	wantAll(t, readText(t, dist+".tar"), "production")
	n.reloadSite(t, file, strings.Replace(hosts, "[", "[www.example.com, ", 1)+"  previews: true", "/", "200 production")
	n.publish(t, 1, "--host", "*.example.com", "--remove")
	n.wantOnHost(t, "a.preview.example.com", "/", "404")
	n.publish(t, 0, siteDir(t, "index.html", "next"))
	n.publish(t, 0, "--rollback")
	n.wantPages(t, "/", "200 production")
}
