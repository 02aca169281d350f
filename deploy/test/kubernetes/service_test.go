package kubernetes

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
)

// TestManual tests three installations concurrently, because they mostly wait.
func TestManual(t *testing.T) {
	step(t, "image", testImage)
	var others, all sync.WaitGroup
	others.Go(func() { t.Run("state", testState) })
	all.Go(func() { t.Run("geodns", testGeoDNS) })
	all.Go(func() { t.Run("service", func(t *testing.T) { testService(t, others.Wait) }) })
	others.Wait()
	all.Wait()
	if t.Failed() {
		printLogs()
	}
}

// testImage pushes the image to the registry, and imports it on each node under another name.
func testImage(t *testing.T) {
	o := newOperator(t, "image")
	o.take(t, "kubernetes.md", "make image") // build has already run this block, outside the sandbox
	o.run(t, "ln -s ../source/dist dist")
	o.run(t, o.take(t, "kubernetes.md", "skopeo copy"))
	for _, n := range nodes {
		cmd := n.command(o.take(t, "kubernetes.md", "images import"))
		cmd.Dir = o.dir
		_, err := output(cmd)
		check(t, err)
	}
}

const volume = `---
apiVersion: v1
kind: PersistentVolume
metadata: {name: %[1]s-%[2]d}
spec:
  capacity: {storage: 25Gi}
  accessModes: [ReadWriteOnce]
  claimRef: {namespace: %[1]s, name: data-edge-%[2]d}
  local: {path: %[3]s}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%[4]s]}]}]}}
`

// provideVolumes stands in for a storage class: pod i gets a directory on node i+1.
func provideVolumes(t *testing.T, o *operator) {
	script, volumes := "", ""
	for i, n := range nodes {
		dir := n.dir() + "/volumes/" + o.namespace
		script += "mkdir -p " + dir + "\n"
		volumes += fmt.Sprintf(volume, o.namespace, i, dir, n.name())
	}
	o.run(t, script+"kubectl apply -f - <<EOF\n"+volumes+"EOF\n")
}

// awaitPods waits until the StatefulSet's pods exist and are ready.
func awaitPods(t *testing.T, o *operator) {
	t.Helper()
	check(t, retryShell("kubectl -n "+o.namespace+" wait --for condition=Ready pod/edge-0 pod/edge-1 pod/edge-2"))
}

// awaitMembers waits until script lists three nodes as alive and serving.
func awaitMembers(t *testing.T, o *operator, script string) {
	t.Helper()
	check(t, retry(patience, func() error {
		out, err := o.try(script)
		if err == nil && (strings.Count(out, " alive ") != 3 || strings.Count(out, " serving") != 3) {
			err = fmt.Errorf("want three members that serve:\n%s", out)
		}
		return err
	}))
}

// awaitOwners waits until a pod shares its cache with all others. A pod lists members before it connects.
func awaitOwners(t *testing.T, address, token string) {
	t.Helper()
	request, err := http.NewRequest(http.MethodGet, "http://"+address+":8081/metrics", nil)
	check(t, err)
	request.Header.Set("Authorization", "Bearer "+token)
	check(t, retry(patience, func() error {
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		metrics, err := io.ReadAll(response.Body)
		if err == nil && !strings.Contains(string(metrics), "\nedge_peer_owners 3\n") {
			err = fmt.Errorf("want edge_peer_owners 3 in the metrics of %s (%s)", address, response.Status)
		}
		return err
	}))
}

// testService covers routine operation of deploy/kubernetes/service. Draining a machine affects all
// namespaces, so it calls awaitOthers before the drain.
func testService(t *testing.T, awaitOthers func()) {
	o := newOperator(t, "edge")
	o.initialize(t, o.take(t, "kubernetes.md", "--base ../service"))
	purgeToken := o.addToken(t, o.take(t, "kubernetes.md", "token new cms"))
	readToken := o.addToken(t, o.take(t, "kubernetes.md", "token new prometheus"))
	o.replace(t, "edge.yaml", "\ncluster:\n", "\ncluster:\n  share_timeout: 10s\n") // the nodes share one busy machine
	includeSites(t, o)
	provideVolumes(t, o)
	step(t, "restricted pods form a cluster", func(t *testing.T) {
		if out := o.run(t, o.take(t, "kubernetes.md", "enforce=restricted")); strings.Contains(out, "Warning") {
			t.Error(out)
		}
		awaitMembers(t, o, "kubectl -n edge exec edge-0 -- /edge nodes")
	})
	lb := startBalancer(t, o)
	step(t, "HTTP3 and the client's address", func(t *testing.T) {
		o.run(t, o.take(t, "kubernetes.md", "edge get --http3"), "200 OK, HTTP/3")
		for _, address := range lb.addresses {
			check(t, get(address, "/uncached", "/uncached"))
			if got := o.origin.lastClient(); got != gateway {
				t.Errorf("through %s, the origin saw the client %q, want %s", address, got, gateway)
			}
		}
	})
	step(t, "another pod purges", func(t *testing.T) {
		check(t, get(lb.addresses[0], "/", "/"))
		before := o.origin.count("/")
		o.run(t, "kubectl create namespace shop; EDGE_TOKEN="+purgeToken+"\n"+o.take(t, "kubernetes.md", "kind: Job"), `"converged"`)
		check(t, get(lb.addresses[0], "/", "/"))
		if o.origin.count("/") == before {
			t.Error("the purged page was served from the cache")
		}
	})
	step(t, "Prometheus", func(t *testing.T) { testPrometheus(t, o, readToken) })
	step(t, "files of sites", func(t *testing.T) { underLoad(t, 100, lb.next, func() { changeSites(t, o, lb) }) })
	step(t, "rolling update and node drain", func(t *testing.T) {
		underLoad(t, 1000, lb.next, func() {
			rollingUpdate(t, o, lb, readToken)
			awaitOthers()
			drained := o.kubectl(t, "get pod edge-1 -o jsonpath={.metadata.uid}")
			o.run(t, strings.ReplaceAll(o.take(t, "kubernetes.md", "kubectl drain"), "NODE", nodes[1].name()), "pod/edge-1 evicted")
			awaitPods(t, o)
			if o.kubectl(t, "get pod edge-1 -o jsonpath={.metadata.uid}") == drained {
				t.Error("the pod was not replaced")
			}
			lb.awaitAll(t)
		})
	})
}

// rollingUpdate applies a changed edge.yaml, and checks that the pods keep their disk caches.
func rollingUpdate(t *testing.T, o *operator, lb *balancer, readToken string) {
	requestObjects := func(shift int) int {
		for i := range nodes { // a pod that does not know an owner yet would fetch from the origin
			awaitMembers(t, o, fmt.Sprintf("kubectl -n %s exec edge-%d -- /edge nodes", o.namespace, i))
			awaitOwners(t, o.kubectl(t, fmt.Sprintf("get pod edge-%d -o jsonpath={.status.podIP}", i)), readToken)
		}
		for i := range 50 {
			path := fmt.Sprintf("/object/%d", i)
			check(t, get(lb.addresses[(i+shift)%len(nodes)], path, path))
		}
		return o.origin.count("/object/")
	}
	before := requestObjects(0)
	o.replace(t, "edge.yaml", "stale_if_error: 24h", "stale_if_error: 12h")
	o.run(t, o.take(t, "kubernetes.md", "EDGE_NODE=check edge check"), "statefulset.apps/edge configured", "3 new pods have been updated")
	lb.awaitAll(t)
	if again := requestObjects(1) - before; again > 0 { // through different pods, so the objects must come from their owners
		t.Errorf("%d of 50 cached objects were fetched again", again)
	}
	// This number varies: an object is fetched again if it is requested while its owner is down.
	t.Logf("the 50 objects in constant use were fetched %d times, including the first", o.origin.count("/cached/"))
}

func testPrometheus(t *testing.T, o *operator, token string) {
	// Prometheus runs outside the cluster here, not in a pod with a service account.
	config := strings.NewReplacer("/etc/prometheus", o.dir, "role: pod", "role: pod, kubeconfig_file: "+kubeconfig).Replace(o.fragment(t, "scrape_configs"))
	check(t, writeFiles(o.dir+"/edge.token", token, o.dir+"/prometheus.yaml", "global: {scrape_interval: 2s}\n"+config))
	background(t, logged("prometheus", "prometheus --web.listen-address 127.0.0.1:9090 --storage.tsdb.path /run/prometheus --config.file "+o.dir+"/prometheus.yaml"))
	check(t, retry(patience, func() error {
		response, err := client.Get("http://127.0.0.1:9090/api/v1/targets?state=active")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if text := string(body); strings.Count(text, `"health":"up"`) != 3 || strings.Count(text, `"health":`) != 3 {
			return fmt.Errorf("want three targets, all up: %s %v", text, err)
		}
		return nil
	}))
}
