package kubernetes

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"sigs.k8s.io/yaml"
)

// block returns the one fenced block of a page that contains words.
func block(page, words string) (string, error) {
	text, err := os.ReadFile(page)
	if err != nil {
		return "", err
	}
	var found []string
	for _, match := range regexp.MustCompile("(?ms)^```\\w+\n(.*?)^```$").FindAllStringSubmatch(string(text), -1) {
		if strings.Contains(match[1], words) {
			found = append(found, match[1])
		}
	}
	if len(found) != 1 {
		return "", fmt.Errorf("%s has %d blocks with %q, want one", page, len(found), words)
	}
	return found[0], nil
}

// An operator follows the manual in its own directory and Kubernetes namespace.
type operator struct {
	dir, namespace string
	origin         *origin
}

const overlay = "deploy/kubernetes/mine"

func newOperator(t *testing.T, namespace string) *operator {
	o := &operator{dir: state + "/" + namespace, namespace: namespace, origin: startOrigin(t)}
	check(t, os.CopyFS(o.dir+"/deploy/kubernetes", os.DirFS(state+"/source/deploy/kubernetes")))
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := shell(strings.ReplaceAll(`set +e; kubectl -n @ get pods -o wide; kubectl -n @ events | tail -n 40
for pod in $(kubectl -n @ get pods -o name); do echo "== $pod"; kubectl -n @ logs "$pod" | grep '"level"' | tail -n 25; done`, "@", namespace))
			fmt.Println(out) // not t.Log: the output should end with the failure
		}
	})
	return o
}

// take returns a block of commands. TestManual in e2e looks for these calls, to check that every
// such block is run.
func (o *operator) take(t *testing.T, page, words string) string {
	t.Helper()
	return o.block(t, page, words)
}

// fragment returns a block of YAML.
func (o *operator) fragment(t *testing.T, words string) string {
	t.Helper()
	return o.block(t, "kubernetes.md", words)
}

// block returns a block of the manual, with the operator's namespace and origin substituted.
func (o *operator) block(t *testing.T, page, words string) string {
	t.Helper()
	text, err := block(state+"/source/docs/guides/"+page, words)
	check(t, err)
	return strings.NewReplacer("-n edge ", "-n "+o.namespace+" ", "namespace edge", "namespace "+o.namespace, ".edge.svc", "."+o.namespace+".svc",
		"names: [edge]", "names: ["+o.namespace+"]", "http://web.shop.svc", o.origin.URL).Replace(text)
}

func (o *operator) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir, cmd.WaitDelay = o.dir, time.Second
	return output(cmd)
}

// run runs a script, which must succeed and print a match for each pattern.
func (o *operator) run(t *testing.T, script string, patterns ...string) string {
	t.Helper()
	out, err := o.try(script)
	check(t, err)
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out) {
			t.Fatalf("%s\nprinted no %q:\n%s", script, pattern, out)
		}
	}
	return out
}

func (o *operator) kubectl(t *testing.T, args string, patterns ...string) string {
	t.Helper()
	return o.run(t, "kubectl -n "+o.namespace+" "+args, patterns...)
}

// initialize runs edge init, and moves the overlay to the operator's namespace. edge gives up on the origin before
// the test's client gives up on edge, so that a hang shows which of them was waiting.
func (o *operator) initialize(t *testing.T, script string) {
	t.Helper()
	o.run(t, script)
	o.replace(t, "kustomization.yaml", "namespace: edge\n", "namespace: "+o.namespace+"\n")
	o.replace(t, "edge.yaml", "web: {url: ", "web: {header_timeout: 20s, url: ")
}

func (o *operator) path(file string) string { return o.dir + "/" + overlay + "/" + file }

// replace edits a file of the overlay.
func (o *operator) replace(t *testing.T, file, old, new string) {
	t.Helper()
	text := read(t, o.path(file))
	if !strings.Contains(text, old) {
		t.Fatalf("%s has no %q:\n%s", file, old, text)
	}
	check(t, writeFiles(o.path(file), strings.Replace(text, old, new, 1)))
}

// merge adds the keys of a YAML fragment to a file of the overlay. Lists are replaced.
func (o *operator) merge(t *testing.T, file, fragment string) {
	t.Helper()
	var whole, part map[string]any
	check(t, yaml.Unmarshal([]byte(read(t, o.path(file))), &whole))
	check(t, yaml.Unmarshal([]byte(fragment), &part))
	mergeMaps(whole, part)
	text, err := yaml.Marshal(whole)
	check(t, err)
	check(t, writeFiles(o.path(file), string(text)))
}

func mergeMaps(whole, part map[string]any) {
	for key, value := range part {
		into, wasMap := whole[key].(map[string]any)
		if from, isMap := value.(map[string]any); wasMap && isMap {
			mergeMaps(into, from)
		} else {
			whole[key] = value
		}
	}
}

// addToken runs edge token new, adds the printed entry to edge.yaml and returns the token.
func (o *operator) addToken(t *testing.T, script string) string {
	t.Helper()
	const pattern = `(?s)token: (\S+).*(  tokens:\n.*?\n)\n`
	match := regexp.MustCompile(pattern).FindStringSubmatch(o.run(t, script, pattern))
	o.replace(t, "edge.yaml", "  tokens:\n", match[2])
	return match[1]
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

// step runs a subtest, and stops the test if it fails, because later steps depend on it.
func step(t *testing.T, name string, run func(*testing.T)) {
	if !t.Run(name, run) {
		t.FailNow()
	}
}

// background starts a command that is killed when the test ends.
func background(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	check(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
}
