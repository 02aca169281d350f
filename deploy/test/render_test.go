// Package test validates the files in deploy/ against the Kubernetes types and Compose. It is a
// separate module, so that edge does not depend on either.
package test

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/compose-spec/compose-go/v2/cli"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
	"sigs.k8s.io/yaml"
)

// render builds a Kustomize overlay and decodes each object into its Kubernetes type. Unknown fields
// are errors.
func render(t *testing.T, dir string) map[string]any {
	t.Helper()
	options := krusty.MakeDefaultOptions()
	all, err := krusty.MakeKustomizer(options).Run(filesys.MakeFsOnDisk(), dir)
	if err != nil {
		t.Fatalf("render %s: %v", dir, err)
	}
	objects := map[string]any{}
	for _, r := range all.Resources() {
		text, err := r.AsYAML()
		if err != nil {
			t.Fatal(err)
		}
		kind := r.GetApiVersion() + " " + r.GetKind()
		var object any
		switch kind {
		case "apps/v1 DaemonSet":
			object = new(appsv1.DaemonSet)
		case "apps/v1 StatefulSet":
			object = new(appsv1.StatefulSet)
		case "policy/v1 PodDisruptionBudget":
			object = new(policyv1.PodDisruptionBudget)
		case "v1 Service":
			object = new(corev1.Service)
		case "v1 ServiceAccount":
			object = new(corev1.ServiceAccount)
		case "v1 ConfigMap":
			object = new(corev1.ConfigMap)
		case "v1 Secret":
			object = new(corev1.Secret)
		case "networking.k8s.io/v1 NetworkPolicy":
			object = new(networkingv1.NetworkPolicy)
		default:
			t.Errorf("%s: a %s, which nobody expects", dir, kind)
			continue
		}
		if err := yaml.UnmarshalStrict(text, object); err != nil {
			t.Errorf("%s: %s %s: %v", dir, kind, r.GetName(), err)
		}
		if r.GetKind() == "Service" {
			objects["Service "+r.GetName()] = object
		} else {
			objects[r.GetKind()] = object
		}
	}
	return objects
}

var bases = []string{"base", "service", "overlays/production", "overlays/trial"}

func TestKubernetes(t *testing.T) {
	for _, dir := range bases {
		t.Run(dir, func(t *testing.T) { checkObjects(t, render(t, "../kubernetes/"+dir)) })
	}
}

// workload returns the pod template and the selector of the DaemonSet or StatefulSet.
func workload(t *testing.T, objects map[string]any) (corev1.PodTemplateSpec, map[string]string) {
	t.Helper()
	daemons, _ := objects["DaemonSet"].(*appsv1.DaemonSet)
	stateful, _ := objects["StatefulSet"].(*appsv1.StatefulSet)
	if (daemons == nil) == (stateful == nil) {
		t.Fatal("want either a DaemonSet or a StatefulSet")
	}
	if daemons != nil {
		return daemons.Spec.Template, daemons.Spec.Selector.MatchLabels
	}
	return stateful.Spec.Template, stateful.Spec.Selector.MatchLabels
}

func checkObjects(t *testing.T, objects map[string]any) {
	t.Helper()
	for _, kind := range []string{"Service edge-gossip", "ServiceAccount", "NetworkPolicy"} {
		if objects[kind] == nil {
			t.Fatalf("there is no %s", kind)
		}
	}
	pod, selector := workload(t, objects)
	selectors := map[string]map[string]string{"the workload": selector}
	for name, object := range objects {
		switch o := object.(type) {
		case *corev1.Service:
			selectors[name] = o.Spec.Selector
		case *networkingv1.NetworkPolicy:
			selectors[name] = o.Spec.PodSelector.MatchLabels
		case *policyv1.PodDisruptionBudget:
			selectors[name] = o.Spec.Selector.MatchLabels
		}
	}
	for _, spread := range pod.Spec.TopologySpreadConstraints {
		selectors[spread.TopologyKey] = spread.LabelSelector.MatchLabels
	}
	for name, selector := range selectors {
		if len(selector) == 0 {
			t.Errorf("%s selects everything", name)
		}
		for key, value := range selector {
			if pod.Labels[key] != value {
				t.Errorf("%s selects %s=%s, and pods have %v", name, key, value, pod.Labels)
			}
		}
	}
	c := pod.Spec.Containers[0]
	for _, probe := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		if probe == nil || probe.TimeoutSeconds < 5 {
			t.Errorf("a probe is missing, or times out on a busy machine: %v", probe)
		}
	}
	if objects["DaemonSet"] != nil && (c.Lifecycle == nil || c.Lifecycle.PreStop == nil) {
		t.Error("the drain before a stop is missing")
	}
	if !*cmp.Or(c.SecurityContext.RunAsNonRoot, pod.Spec.SecurityContext.RunAsNonRoot) || !*c.SecurityContext.ReadOnlyRootFilesystem {
		t.Error("the node may do more than it needs")
	}
	ports := map[string]bool{}
	for _, p := range c.Ports {
		ports[string(p.Protocol)+" "+p.Name] = p.ContainerPort > 0
	}
	for _, rule := range objects["NetworkPolicy"].(*networkingv1.NetworkPolicy).Spec.Ingress {
		for _, p := range rule.Ports {
			if !ports[string(*p.Protocol)+" "+p.Port.StrVal] {
				t.Errorf("the NetworkPolicy names a port %s that no container has", p.Port.StrVal)
			}
			if private := p.Port.StrVal == "admin" || strings.HasPrefix(p.Port.StrVal, "gossip"); private != (len(rule.From) > 0) {
				t.Errorf("the NetworkPolicy admits %v to the port %s", rule.From, p.Port.StrVal)
			}
		}
	}
	if service := objects["Service edge-gossip"].(*corev1.Service); service.Spec.ClusterIP != "None" || !service.Spec.PublishNotReadyAddresses {
		t.Error("gossip finds no nodes by a service with an address of its own")
	}
}

// build builds a static edge binary, like the one in the image.
func build(t *testing.T, to string) {
	t.Helper()
	build := exec.Command("go", "build", "-trimpath", "-o", to, "./cmd/edge")
	build.Dir, build.Env = "../..", append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
}

// The overlay that edge init writes renders correctly on top of each base.
func TestInitForKubernetes(t *testing.T) {
	edge := filepath.Join(t.TempDir(), "edge")
	build(t, edge)
	const image = "localhost:5000/team/edge:1.0"
	root := t.TempDir()
	if err := os.CopyFS(root, os.DirFS("../kubernetes")); err != nil {
		t.Fatal(err)
	}
	checkInitKeepsTheImage(t, edge, root)
	for _, base := range bases {
		dir := filepath.Join(root, "mine-"+strings.ReplaceAll(base, "/", "-"))
		if out, err := exec.Command(edge, "init", "--shape", "kubernetes", "--dir", dir, "--base", "../"+base, "--image", image).CombinedOutput(); err != nil {
			t.Fatalf("edge init: %v\n%s", err, out)
		}
		objects := render(t, dir)
		checkObjects(t, objects)
		config, secret := objects["ConfigMap"].(*corev1.ConfigMap), objects["Secret"].(*corev1.Secret)
		file := filepath.Join(t.TempDir(), "edge.yaml")
		if err := os.WriteFile(file, []byte(config.Data["edge.yaml"]), 0o600); err != nil {
			t.Fatal(err)
		}
		pod, _ := workload(t, objects)
		if c := pod.Spec.Containers[0]; c.Image != image || c.ImagePullPolicy != corev1.PullIfNotPresent {
			t.Errorf("%s: image %s, policy %s", base, c.Image, c.ImagePullPolicy)
		}
		checkEffective(t, base, pod.Spec, effective(t, edge, file, pod.Spec.Containers[0].Env))
		if len(secret.Data["cluster.secret"]) < 32 || len(secret.Data["admin.token"]) < 32 {
			t.Errorf("secrets: %v", secret.Data)
		}
		// Kustomize appends a hash to the names of generated objects. The pod's references must include
		// it.
		var used []string
		for _, v := range pod.Spec.Volumes {
			if v.ConfigMap != nil {
				used = append(used, v.ConfigMap.Name)
			}
			if v.Secret != nil && v.Secret.Optional == nil {
				used = append(used, v.Secret.SecretName)
			}
		}
		for _, e := range pod.Spec.Containers[0].Env {
			if e.ValueFrom != nil && e.ValueFrom.SecretKeyRef != nil {
				used = append(used, e.ValueFrom.SecretKeyRef.Name)
			}
		}
		if want := []string{config.Name, secret.Name, secret.Name}; strings.Join(used, " ") != strings.Join(want, " ") {
			t.Errorf("the pod uses %v, want %v", used, want)
		}
	}
}

// Without --image, edge init must keep the image that the base overlay sets.
func checkInitKeepsTheImage(t *testing.T, edge, root string) {
	dir := filepath.Join(root, "mine")
	if out, err := exec.Command(edge, "init", "--shape", "kubernetes", "--dir", dir, "--base", "../overlays/production").CombinedOutput(); err != nil {
		t.Fatalf("edge init: %v\n%s", err, out)
	}
	pod, _ := workload(t, render(t, dir))
	if c := pod.Spec.Containers[0]; c.Image != "registry.example.com/edge:latest" || c.ImagePullPolicy != corev1.PullIfNotPresent {
		t.Errorf("without --image: image %s, policy %s", c.Image, c.ImagePullPolicy)
	}
}

// settings is the part of the output of edge check that the tests use.
type settings struct {
	Server struct {
		Limits struct {
			DrainDelay   string `json:"drain_delay"`
			DrainTimeout string `json:"drain_timeout"`
		}
	}
	Admin struct{ Listen string }
	Store struct {
		Memory struct{ Bytes string }
		Disk   []struct{ Bytes string }
	}
}

// effective returns the settings that edge check reports for a file, given a container's environment
// variables.
func effective(t *testing.T, edge, file string, env []corev1.EnvVar) (s settings) {
	t.Helper()
	var stderr strings.Builder
	check := exec.Command(edge, "check", "--config", file)
	check.Stderr = &stderr
	for _, e := range env {
		check.Env = append(check.Env, e.Name+"="+cmp.Or(e.Value, "from-kubernetes"))
	}
	out, err := check.Output()
	if err == nil {
		err = yaml.Unmarshal(out, &s)
	}
	if err != nil {
		t.Fatalf("edge check: %v\n%s", err, &stderr)
	}
	return s
}

func checkEffective(t *testing.T, base string, pod corev1.PodSpec, s settings) {
	t.Helper()
	want := cmp.Or(map[string]string{"service": ":8081 256MiB 10GiB", "overlays/production": "127.0.0.1:8081 4GiB 100GiB"}[base], "127.0.0.1:8081 256MiB 10GiB")
	if got := s.Admin.Listen + " " + s.Store.Memory.Bytes + " " + s.Store.Disk[0].Bytes; got != want {
		t.Errorf("%s: admin listener and cache sizes are %s, want %s", base, got, want)
	}
	unit, err := os.ReadFile("../systemd/edge.service")
	if err != nil {
		t.Fatal(err)
	}
	duration := func(text string) time.Duration {
		d, err := time.ParseDuration(text)
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	stopping := duration(s.Server.Limits.DrainDelay) + duration(s.Server.Limits.DrainTimeout)
	for name, allowed := range map[string]time.Duration{
		base:           time.Duration(*pod.TerminationGracePeriodSeconds) * time.Second,
		"edge.service": duration(string(regexp.MustCompile(`TimeoutStopSec=(\d+)`).FindSubmatch(unit)[1]) + "s"),
	} {
		if allowed <= stopping {
			t.Errorf("%s kills the node after %v, but stopping may take %v", name, allowed, stopping)
		}
	}
}

// Compose v2 must also accept the file. The e2e tests start it with Compose v1.
func TestComposeV2(t *testing.T) {
	options, err := cli.NewProjectOptions([]string{"../compose/compose.yaml"}, cli.WithOsEnv, cli.WithName("edge"))
	if err != nil {
		t.Fatal(err)
	}
	project, err := options.LoadProject(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	if len(project.Services) < 4 {
		t.Errorf("services: %v", project.ServiceNames())
	}
}
