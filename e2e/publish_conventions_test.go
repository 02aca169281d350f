package e2e

import "testing"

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
