package e2e

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"edgecdn/internal/testlevel"
)

// nodeStateScript is a script that prints the state that an idempotent run must not change.
const nodeStateScript = `systemctl show -P MainPID edge; edge version; stat -c '%n %i %y' /etc/edge/* /var/lib/edge-ansible/*`

// disableSharingFlag makes the canary fetch every URL itself.
const disableSharingFlag = "-e '{edge_cluster: {share: false}}'"

const ansibleAPIKey = "key-that-must-not-be-printed"

// TestAnsible follows docs/guides/ansible.md over SSH, on machines with systemd. The third node uses the .rpm.
func TestAnsible(t *testing.T) {
	testlevel.RequireRelease(t)
	f := newAnsibleFleet(t, newLAN(t).addMachine(t, ansibleOrigin+"/8"),
		[]*ansibleNode{{name: "fra-1", address: "10.0.0.5"}, {name: "fra-2", address: "10.0.0.6"}, {name: "iad-1", address: "10.0.1.6"}})
	f.startOrigins(t)
	for _, version := range []string{"v1.2.3", "v1.2.4"} {
		mustRun(t, "sh", "-ec", `cp "$0"/* "$1"`, builtPackages(t, version), f.dir)
	}
	f.write(t, "inventory.yaml", yamlFromGuide(t, "ansible.md", "edge_package"))
	f.write(t, "edge.yaml", yamlFromGuide(t, "ansible.md", "origins:"))
	f.edit(t, "inventory.yaml", "edge_site: iad", "edge_package: edge-1.2.3-1.x86_64.rpm, edge_site: iad")
	// Debian's rpm database does not know the package's dependency.
	f.nodes[2].sh(t, `printf '#!/bin/sh\nexec /usr/bin/rpm --nodeps "$@"\n' >/usr/local/bin/rpm; chmod +x /usr/local/bin/rpm`)

	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"check fresh hosts", f.testCheckModeOnFreshNodes}, {"install", f.testInstall}, {"add a node", f.testAddNode}, {"second run", f.testSecondRunChangesNothing},
		{"add a host name", f.testAddHostName}, {"add sites", f.testAddSites}, {"change sites", f.testChangeSites},
		{"invalid", f.testInvalidConfig}, {"wrong origin", f.testWrongOrigin},
		{"interrupted", f.testInterruptedRun}, {"restart-only key", f.testSettingThatNeedsRestart}, {"failed upgrade", f.testFailedUpgrade}, {"upgrade", f.testUpgrade},
	} {
		if !t.Run(step.name, step.run) {
			t.Log(strings.Join(f.runOnAllNodes(t, "journalctl --no-pager -n 30 -u edge -g '^[^{]|level' || true"), "\n\n"))
			return
		}
	}
}

// Runs the unit tests of the role's Python code, which need no machines.
func TestAnsibleDecisions(t *testing.T) {
	needPython(t, "ansible")
	mustRun(t, debianPython, "-B", "-W", "error::SyntaxWarning", "testdata/ansible_test.py")
}

// wantUnchanged fails the test if the output of script on any node has changed by the end of the test.
func (f *ansibleFleet) wantUnchanged(t *testing.T, script string) {
	t.Helper()
	before := f.runOnAllNodes(t, script)
	t.Cleanup(func() {
		if after := f.runOnAllNodes(t, script); !slices.Equal(before, after) {
			t.Errorf("the nodes changed from\n%s\nto\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
		}
	})
}

func (f *ansibleFleet) wantNoSecrets(t *testing.T, output string) {
	t.Helper()
	files := f.nodes[0].path("/etc/edge")
	secret, config := readText(t, filepath.Join(files, "cluster.secret")), readText(t, filepath.Join(files, "edge.yaml"))
	encode := base64.StdEncoding.EncodeToString
	for _, text := range []string{secret[:30], encode([]byte(secret[:30])), encode([]byte(config[:30])), ansibleAPIKey} {
		if i := strings.Index(output, text); i >= 0 {
			t.Errorf("a secret is printed: %s", output[max(0, i-300):i+len(text)])
		}
	}
}

func (f *ansibleFleet) testCheckModeOnFreshNodes(t *testing.T) {
	wantAll(t, f.runPlaybook(t, true, "--check --diff"), `\+node: fra-1`, `\+  site: iad`, `install edge v1\.2\.3`, `(?s)(changed=1 .*){3}`)
	f.runOnAllNodes(t, "test ! -e /usr/bin/edge; test ! -e /etc/edge; test ! -e /var/lib/edge-ansible")
}

func (f *ansibleFleet) testInstall(t *testing.T) {
	f.wantNoSecrets(t, f.runPlaybook(t, true, "-vvvv --diff --limit '!iad-1'"))
	for _, n := range f.nodes[:2] {
		wantAll(t, n.sh(t, "edge status; systemctl is-enabled edge; stat -c '%U %a' /etc/edge/cluster.secret; wc -l </etc/edge/cluster.secret"),
			"2 of 2 nodes alive", "enabled\nedge 600\n1")
	}
}

// The control machine lacks the cluster secret, and --limit excludes the nodes that have it.
func (f *ansibleFleet) testAddNode(t *testing.T) {
	f.startLoad(t, f.nodes[:2]...)
	f.wantNoSecrets(t, f.runPlaybook(t, true, "-vvvv --diff --limit iad-1"))
	eventually(t, "all nodes see each other", func() bool {
		return strings.Count(strings.Join(f.runOnAllNodes(t, "edge status"), ""), "3 of 3 nodes alive") == 3
	})
}

// Adding a BOM and CRLF line endings, as a Windows editor does, is not a change.
func (f *ansibleFleet) testSecondRunChangesNothing(t *testing.T) {
	f.wantUnchanged(t, nodeStateScript)
	f.write(t, "edge.yaml", "\ufeff"+strings.ReplaceAll(readText(t, filepath.Join(f.dir, "edge.yaml")), "\n", "\r\n"))
	wantAll(t, f.runPlaybook(t, true, ""), `(?s)(changed=0 .*){3}`)
}

func (f *ansibleFleet) testAddHostName(t *testing.T) {
	f.startLoad(t, f.nodes...)
	f.wantUnchanged(t, "systemctl show -P MainPID edge")
	f.edit(t, "edge.yaml", "origins:", "origins:\r\n  shop: {url: \"http://origin.example.com:80\"}")
	f.edit(t, "edge.yaml", "hosts:", `hosts: # {{ not_jinja }} {% raw
  - {names: [shop.example.com], origin: shop, request: {set: {X-Api-Key: `+ansibleAPIKey+`, X-Host: "{host}"}}}`)
	f.edit(t, "inventory.yaml", "edge_urls: [", "edge_urls: [http://shop.example.com/, ")
	t.Run("check mode", func(t *testing.T) {
		f.wantUnchanged(t, nodeStateScript)
		output := f.runPlaybook(t, true, "--check --diff -vvvv")
		wantAll(t, output, `(?m)^\+.*names: \[shop\.example\.com\]`, `(?m)^\+.*X-Host: .\{host\}`)
		f.wantNoSecrets(t, output)
	})
	f.wantNoSecrets(t, f.runPlaybook(t, true, "--diff -vvvv -e edge_batch=2"))
	for _, n := range f.nodes {
		wantAll(t, f.get(n.address, "shop.example.com", "/"), "^200 right")
	}
}

// writeSite writes the file of the site NAME.example, which has its own origin and token, and a version at /version.
func (f *ansibleFleet) writeSite(t *testing.T, name, version string) {
	t.Helper()
	f.write(t, "sites/"+name+".yaml", fmt.Sprintf(`origins:
  %[1]s: {url: "http://origin.example.com"}
hosts:
  - names: [%[1]s.example]
    origin: %[1]s
    rules: [{when: {path: [/version]}, respond: {text: %[2]s}}]
admin:
  tokens: [{name: %[1]s, sha256: "%[3]x", scopes: [purge], hosts: [%[1]s.example]}]
`, name, version, sha256.Sum256([]byte(name))))
}

// wantSite checks that all nodes serve a version of a site, and fetch from its origin.
func (f *ansibleFleet) wantSite(t *testing.T, name, version string) {
	t.Helper()
	for _, n := range f.nodes {
		wantAll(t, f.get(n.address, name+".example", "/version"), "^200 "+version)
		wantAll(t, f.get(n.address, name+".example", "/"), "^200 right")
	}
}

// The later steps run with these sites, and with their tokens, which disable a node's generated token.
func (f *ansibleFleet) testAddSites(t *testing.T) {
	f.startLoad(t, f.nodes...)
	f.wantUnchanged(t, "systemctl show -P MainPID edge")
	if err := os.Mkdir(filepath.Join(f.dir, "sites"), 0o755); err != nil {
		t.Fatal(err)
	}
	f.writeSite(t, "bakery", "first")
	f.writeSite(t, "florist", "first")
	f.edit(t, "edge.yaml", "origins:", "include: [sites/*.yaml]\r\norigins:")
	f.edit(t, "inventory.yaml", "    edge_urls:", "    edge_sites: sites\n    edge_urls:")
	f.runPlaybook(t, true, "-e edge_batch=2")
	f.wantSite(t, "bakery", "first")
	f.wantSite(t, "florist", "first")
}

// One run adds, changes and removes a site's file. edge.yaml stays the same.
func (f *ansibleFleet) testChangeSites(t *testing.T) {
	f.startLoad(t, f.nodes...)
	f.wantUnchanged(t, "systemctl show -P MainPID edge; stat -c '%i %y' /etc/edge/edge.yaml")
	f.writeSite(t, "butcher", "first")
	f.writeSite(t, "bakery", "second")
	if err := os.Remove(filepath.Join(f.dir, "sites/florist.yaml")); err != nil {
		t.Fatal(err)
	}
	f.runPlaybook(t, true, "-e edge_batch=2")
	f.wantSite(t, "butcher", "first")
	f.wantSite(t, "bakery", "second")
	for _, n := range f.nodes {
		wantAll(t, f.get(n.address, "florist.example", "/"), "^421 ")
		wantAll(t, n.sh(t, "ls /etc/edge/sites"), `^bakery\.yaml\nbutcher\.yaml$`)
	}
}

// One node that fails validation stops the change for all.
func (f *ansibleFleet) testInvalidConfig(t *testing.T) {
	f.wantUnchanged(t, nodeStateScript)
	f.edit(t, "inventory.yaml", "lat: 38.95", "lat: 138.95")
	defer f.edit(t, "inventory.yaml", "lat: 138.95", "lat: 38.95")
	wantAll(t, f.runPlaybook(t, false, "-e '{edge_cluster: {weight: 50}}'"), "cluster.place", "Nothing was changed, because iad-1")
}

func (f *ansibleFleet) testWrongOrigin(t *testing.T) {
	canary := f.nodes[0]
	f.startLoad(t, f.nodes...)
	f.wantUnchanged(t, "cat /etc/edge/edge.yaml; ls /var/lib/edge-ansible; systemctl show -P MainPID edge")
	f.get(canary.address, "www.example.com", "/kept")
	f.edit(t, "edge.yaml", `:80"}`, `:81"}`)
	defer f.edit(t, "edge.yaml", `:81"}`, `:80"}`)
	wantAll(t, f.runPlaybook(t, false, disableSharingFlag), "shop.example.com/: 404", `failed on fra-1 and was undone\. Purged: shop\.example\.com\.`)

	f.mu.Lock()
	reached := slices.Collect(maps.Keys(f.wrongOriginClients))
	wantAll(t, f.wrongOriginResponse, "^200 wrong .*stored")
	f.mu.Unlock()
	if !slices.Equal(reached, []string{canary.address}) {
		t.Errorf("%v reached the wrong origin, want only the canary", reached)
	}
	for _, n := range f.nodes {
		wantAll(t, f.get(n.address, "shop.example.com", "/poisoned"), "^200 right")
	}
	wantAll(t, f.get(canary.address, "www.example.com", "/kept"), "; hit")
}

// A run is killed while the canary has a wrong origin. The next one, with the right origin, cleans up.
func (f *ansibleFleet) testInterruptedRun(t *testing.T) {
	canary := f.nodes[0]
	f.wantUnchanged(t, "cat /etc/edge/edge.yaml; ls /var/lib/edge-ansible")
	canary.sh(t, "edge purge --host shop.example.com")
	ctx, cancel := context.WithTimeout(t.Context(), playbookTimeout)
	defer cancel()
	f.mu.Lock()
	f.onWrongResponseStored = cancel
	f.mu.Unlock()
	f.edit(t, "edge.yaml", `:80"}`, `:81"}`)
	out, err := f.playbookCommand(ctx, disableSharingFlag).CombinedOutput()
	f.edit(t, "edge.yaml", `:81"}`, `:80"}`)
	if got := f.get(canary.address, "shop.example.com", "/poisoned"); err == nil || !strings.HasPrefix(got, "200 wrong") {
		t.Fatalf("the run was not interrupted: error %v, response %s\n%s", err, got, out)
	}
	f.runPlaybook(t, true, "")
	wantAll(t, f.get(canary.address, "shop.example.com", "/poisoned"), "^200 right")
}

// A new listener needs a restart. Only fra-1 gets it here; the other nodes get it with the upgrade.
func (f *ansibleFleet) testSettingThatNeedsRestart(t *testing.T) {
	f.startLoad(t, f.nodes...)
	f.edit(t, "edge.yaml", `[":80"]`, `[":80", ":8080"]`)
	f.runPlaybook(t, true, "--limit fra-1")
	wantAll(t, f.get(f.nodes[0].address+":8080", "www.example.com", "/"), "^200 right")
}

// The last node fails, so all three return to the previous package.
func (f *ansibleFleet) testFailedUpgrade(t *testing.T) {
	f.startLoad(t, f.nodes...)
	f.wantUnchanged(t, `edge status | grep ^version; edge version; dpkg-query -W edge || /usr/bin/rpm -q edge
cat /etc/edge/edge.yaml; ls /var/lib/edge-ansible`)
	f.edit(t, "inventory.yaml", "1.2.3", "1.2.4")
	const unknownURL = "edge_urls: [http://unknown.example.com/], "
	f.edit(t, "inventory.yaml", "iad-1: {", "iad-1: {"+unknownURL)
	defer f.edit(t, "inventory.yaml", unknownURL, "")
	wantAll(t, f.runPlaybook(t, false, "-e edge_batch=2"), "unknown.example.com/: 421", `failed on iad-1 and was undone\. Purged: nothing\.`)
}

func (f *ansibleFleet) testUpgrade(t *testing.T) {
	f.startLoad(t, f.nodes...)
	f.runPlaybook(t, true, "")
	for _, n := range f.nodes {
		wantAll(t, n.sh(t, "edge status; dpkg-query -W edge || /usr/bin/rpm -q edge"), `version +v1\.2\.4`, `edge\W1\.2\.4`)
		wantAll(t, f.get(n.address+":8080", "www.example.com", "/"), "^200 right")
	}
}
