package kubernetes

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const pebbleConfig = `{"pebble": {"listenAddress": "` + gateway + `:14000", "certificate": "` + serverCert + `", "privateKey": "` + serverKey + `",
"httpPort": 80, "tlsPort": 443, "keyAlgorithm": "ecdsa", "retryAfter": {"authz": 1, "order": 1},
"profiles": {"default": {"description": "test", "validityPeriod": 7776000}}}}`

const homePage = "<p>published"

// testState checks that deploy/kubernetes/service keeps its state when Secrets change and pods are
// lost. It uses the imported image, and a different namespace from the manual.
func testState(t *testing.T) {
	o := newOperator(t, "state")
	o.initialize(t, strings.ReplaceAll(o.take(t, "kubernetes.md", "--base ../service"), "registry.example.com/", ""))
	o.replace(t, "edge.yaml", "origin: web", "origin: published")
	o.merge(t, "edge.yaml", o.fragment(t, "/etc/edge-tls/tls.crt"))
	o.merge(t, "edge.yaml", `server: {tls: {acme: {ca: "https://`+gateway+`:14000/dir", ca_root: /etc/edge/ca.pem}}}`)
	o.replace(t, "kustomization.yaml", "[edge.yaml]", "[edge.yaml, ca.pem]")
	check(t, writeFiles(o.path("ca.pem"), read(t, serverCert), o.dir+"/pebble.json", pebbleConfig, o.dir+"/site/index.html", homePage))
	provideVolumes(t, o)

	background(t, logged("pebble", "env PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -dnsserver "+gateway+":53 -config "+o.dir+"/pebble.json"))
	check(t, retryShell("grep -q 'Listening on' "+logPath("pebble")))
	createNamespace, install, _ := strings.Cut(o.take(t, "kubernetes.md", "enforce=restricted"), "\n")
	o.run(t, createNamespace)
	first := replaceSecret(t, o)
	o.run(t, install)
	lb := startBalancer(t, o)
	const members = "kubectl -n state exec edge-0 -- /edge nodes"
	awaitMembers(t, o, members)

	var issued []byte
	step(t, "all pods serve the ACME certificate", func(t *testing.T) {
		// The first order fails, because the name does not resolve yet. The next is a minute or two later.
		check(t, retryShell("kubectl -n state exec edge-0 -- /edge certs | grep -i 'could not resolve'"))
		awaitBackoff(t, o)
		check(t, writeFiles(publicNames, lb.addresses[0]+" www.example.com\n"))
		check(t, retryShell("busybox nslookup -type=a www.example.com "+gateway+" | grep -q "+lb.addresses[0]))
		o.run(t, o.take(t, "kubernetes.md", "certs renew"))
		check(t, retry(patience, func() error {
			state, err := handshake(lb.addresses[0], "www.example.com")
			if err != nil {
				return err
			}
			if cert := state.PeerCertificates[0]; !strings.Contains(cert.Issuer.CommonName, "Pebble") {
				return fmt.Errorf("the issuer is %s", cert.Issuer)
			}
			issued = state.PeerCertificates[0].Raw
			return serves(lb, "www.example.com", issued)
		}))
	})
	step(t, "publish", func(t *testing.T) {
		background(t, logged("port-forward", strings.TrimSpace(o.take(t, "kubernetes.md", "port-forward"))))
		check(t, retryShell("grep -q Forwarding "+logPath("port-forward")))
		o.run(t, o.take(t, "kubernetes.md", "edge publish"), "is live")
	})
	step(t, "a replaced Secret is served without a restart", func(t *testing.T) {
		const identities = "get pods -o jsonpath='{.items[*].status.containerStatuses[*].containerID}'"
		check(t, serves(lb, "shop.example.com", first))
		before, second := o.kubectl(t, identities), replaceSecret(t, o)
		check(t, retry(120*time.Second, func() error { return serves(lb, "shop.example.com", second) }))
		if after := o.kubectl(t, identities); after != before {
			t.Errorf("the containers were %s, and are %s", before, after)
		}
	})
	step(t, "a purge converges after a forced deletion", func(t *testing.T) {
		o.kubectl(t, "delete pod edge-2 --force --grace-period 0")
		begun, purge := time.Now(), o.take(t, "kubernetes.md", "/edge purge")
		check(t, retry(time.Minute, func() error { _, err := o.try(purge); return err }))
		if took := time.Since(begun); took > time.Minute {
			t.Errorf("the purge converged after %v", took)
		}
		// The old process may have confirmed that purge before the kubelet killed it.
		awaitPods(t, o)
		awaitMembers(t, o, members)
		check(t, retry(time.Minute, func() error { _, err := o.try(purge); return err }))
	})
	step(t, "site and certificate survive the loss of all pods", func(t *testing.T) {
		o.kubectl(t, "delete pods --all --grace-period 1")
		awaitPods(t, o)
		awaitEndpoints(t, lb.addresses)
		for _, address := range lb.addresses {
			check(t, get(address, "/", homePage))
		}
		check(t, serves(lb, "www.example.com", issued))
		if n := strings.Count(read(t, logPath("pebble")), "Issued certificate serial"); n != 1 {
			t.Errorf("the CA issued %d certificates", n)
		}
	})
	step(t, "an invalid edge.yaml stops only one pod", func(t *testing.T) {
		const identities = "get pod edge-0 edge-1 -o jsonpath='{.items[*].status.containerStatuses[*].containerID}'"
		before := o.kubectl(t, identities)
		o.replace(t, "edge.yaml", "stale_if_error", "stale_if_typo")
		o.run(t, "kubectl apply -k "+overlay)
		check(t, retryShell("kubectl -n state logs edge-2 | grep -q stale_if_typo"))
		o.replace(t, "edge.yaml", "stale_if_typo", "stale_if_error")
		o.run(t, "kubectl apply -k "+overlay)
		awaitMembers(t, o, members)
		if after := o.kubectl(t, identities); after != before {
			t.Errorf("the other containers were %s, and are %s", before, after)
		}
	})
	o.kubectl(t, "delete statefulset edge --wait=false")
	o.kubectl(t, "delete poddisruptionbudget edge")
}

// awaitBackoff waits until no automatic certificate order is due soon. An order that ran concurrently
// with edge certs renew would make that command fail, or issue a second certificate.
func awaitBackoff(t *testing.T, o *operator) {
	t.Helper()
	nextAttempt := regexp.MustCompile(`"next_attempt":"([^"]+)"`)
	check(t, retry(patience, func() error {
		out, err := o.try("kubectl -n " + o.namespace + " exec edge-0 -- /edge certs --json")
		for _, match := range nextAttempt.FindAllStringSubmatch(out, -1) {
			if next, _ := time.Parse(time.RFC3339, match[1]); time.Until(next) < 20*time.Second {
				return fmt.Errorf("an order is due at %s", match[1])
			}
		}
		return err
	}))
}

// replaceSecret puts a new certificate in the Secret edge-tls, and returns it.
func replaceSecret(t *testing.T, o *operator) []byte {
	check(t, selfSigned(o.dir+"/shop.pem", o.dir+"/shop.key", "shop.example.com"))
	o.run(t, o.take(t, "kubernetes.md", "create secret tls"))
	cert, _ := pem.Decode([]byte(read(t, o.dir+"/shop.pem")))
	return cert.Bytes
}

func handshake(address, name string) (tls.ConnectionState, error) {
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: client.Timeout}, "tcp", address+":443", &tls.Config{ServerName: name, InsecureSkipVerify: true})
	if err != nil {
		return tls.ConnectionState{}, err
	}
	defer conn.Close()
	return conn.ConnectionState(), nil
}

// serves checks that every pod presents this certificate for a name.
func serves(lb *balancer, name string, cert []byte) error {
	for _, address := range lb.addresses {
		state, err := handshake(address, name)
		if err != nil {
			return err
		}
		if !slices.Equal(state.PeerCertificates[0].Raw, cert) {
			return errors.New(address + " presents another certificate for " + name)
		}
	}
	return nil
}
