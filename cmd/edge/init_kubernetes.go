package main

// init_kubernetes.go implements edge init --shape kubernetes.

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// imageReference matches [REGISTRY[:PORT]/]NAME[:TAG][@DIGEST].
var imageReference = regexp.MustCompile(`^([A-Za-z0-9.-]+(:\d+)?/)?[a-z0-9][a-z0-9._-]*(/[a-z0-9][a-z0-9._-]*)*(:\w[\w.-]*)?(@sha\d+:[0-9a-f]+)?$`)

// adaptToKubernetes uses the paths and variables that the manifests in deploy/kubernetes provide.
func (c *initCmd) adaptToKubernetes(s *templateData) (err error) {
	s.Kubernetes, s.Base, s.Image = true, c.Base, c.Image
	s.Node, s.Data, s.Site = "${EDGE_NODE}", "/data", "${EDGE_SITE:-"+c.Site+"}"
	s.Memory, s.Disk = `"${EDGE_MEMORY:-`+s.Memory+`}"`, `"${EDGE_DISK:-`+s.Disk+`}"`
	s.TokenFile, s.SecretFile = "the Kubernetes secret edge, under the key admin.token", "/etc/edge-secret/cluster.secret"
	if len(c.Seed) == 0 {
		s.Seeds = quoteList([]string{"edge-gossip"})
	}
	if s.Image != "" && !imageReference.MatchString(s.Image) {
		return codedError{fmt.Errorf("--image %q is not an image name: use a form such as registry.example.com/edge:1.0", s.Image), exitUsage}
	}
	if filepath.IsAbs(s.Base) { // kustomize refuses absolute paths
		s.Base, err = filepath.Rel(s.dir, s.Base)
	}
	return err
}

// addSecretsToGitignore adds the private files to a .gitignore, which it creates if necessary.
func addSecretsToGitignore(path string, files []outputFile, stdout io.Writer) error {
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	lines, added := strings.Split(strings.ReplaceAll(string(old), "\r\n", "\n"), "\n"), ""
	for _, f := range files {
		if f.mode&0o044 == 0 && !slices.Contains(lines, f.name) {
			added += f.name + "\n"
		}
	}
	if added == "" {
		return nil
	}
	if lines[len(lines)-1] != "" {
		added = "\n" + added
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(added)
	if err = errors.Join(err, f.Close()); err == nil {
		fmt.Fprintln(stdout, "wrote", path)
	}
	return err
}

// kubernetesNextSteps returns the commands that install the overlay.
func (c *initCmd) kubernetesNextSteps(s *templateData) string {
	first := "Next:"
	if _, err := os.Stat(filepath.Join(c.Dir, s.Base)); err != nil && !strings.Contains(s.Base, ":") { // not a URL
		first = fmt.Sprintf("%s does not exist. In kustomization.yaml, point resources to deploy/kubernetes/service or\ndeploy/kubernetes/base in edge's source, then run:", filepath.Join(c.Dir, s.Base))
	}
	return fmt.Sprintf(`
%s

  kubectl create namespace edge
  kubectl apply -k %s

The DaemonSet of base runs only on labelled machines: kubectl label node NODE edge=true
Git ignores admin.token and cluster.secret, so keep a copy of them.
`, first, shellQuoted(c.Dir))
}
