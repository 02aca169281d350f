package e2e

import (
	"os/exec"
	"path/filepath"
	"testing"
)

func TestPublishUnderAWildcardName(t *testing.T) {
	t.Parallel()
	n, _ := startConfigured(t, publishedFile+`hosts: [{names: [example.com, "*.example.com"], origin: published}]`)
	production, preview := siteDir(t, "index.html", "production"), siteDir(t, "index.html", "preview")
	n.publish(t, 0, preview)
	n.publish(t, 0, production, "--host", "WWW.example.com.")
	n.kill()
	n.start(t)
	for _, action := range []string{preview, "--rollback", "--forget", "--remove"} {
		wantAll(t, n.publish(t, 1, action, "--host", "pr-7.example.com"), `published as "www.example.com"`)
	}
	n.wantPages(t, "/", "200 production")
	n.publish(t, 0, production, "--host", "example.com")
	wantAll(t, n.publish(t, 1, preview), `published as "example.com"`)
}

func TestPublishArchiveWithATopFolder(t *testing.T) {
	t.Parallel()
	n, _ := startConfigured(t, publishedFile+publishedHosts)
	dist := siteDir(t, "index.html", "home", "a.css", "style", "_redirects", "/a /b")
	archive, backup := dist+".tar", dist+"-backup.tar"
	noError(t, exec.Command("tar", "cf", archive, "-C", filepath.Dir(dist), "dist").Run())
	for range 2 {
		wantAll(t, n.publish(t, 0, "--restore", archive), "all files are in /dist/", `"dist/_redirects": edge does not apply`)
	}
	n.publish(t, 0, "--export", backup)
	for _, live := range []string{siteDir(t, "a.css", "style"), dist} {
		n.publish(t, 0, live)
		wantAll(t, n.publish(t, 1, "--restore", archive), `in the folder "dist"`)
	}
	n.publish(t, 0, dist, "--path", "/docs")
	wantAll(t, n.publish(t, 1, "--restore", archive, "--path", "/docs"), `in the folder "dist"`)
	n.wantPages(t, "/", "200 home", "/docs/", "200 home")
	n.publish(t, 0, "--restore", backup)
	n.wantPages(t, "/dist/", "200 home")
}
