package kubernetes

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

const (
	kubeconfig = state + "/kubeconfig"
	// The API server, the registry and the ACME server share one self-signed certificate.
	serverCert = state + "/server.pem"
	serverKey  = state + "/server.key"
)

const network = `ip link set lo up
ip link add br0 address 02:00:00:00:00:01 type bridge
ip address add ` + gateway + `/24 dev br0
ip link set br0 up
for name in iptables iptables-save iptables-restore ip6tables ip6tables-save ip6tables-restore; do
	ln -s "$(command -v xtables-legacy-multi)" bin/$name
done
printf '127.0.0.1 localhost\n` + gateway + ` registry.example.com\n' >hosts
mount --bind hosts /etc/hosts
`

const kubeconfigText = `apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: "https://` + gateway + `:6443", certificate-authority: ` + serverCert + `}}]
users: [{name: admin, user: {token: %q}}]
`

// The hosts plugin resolves the public names that the ACME server validates.
const corefile = `.:53 {
	bind ` + gateway + `
	kubernetes cluster.local {
		kubeconfig ` + kubeconfig + ` test
		ttl 30
	}
	hosts ` + publicNames + ` example.com {
		reload 1s
	}
}
`

const publicNames = state + "/public-names"

// startCluster starts the control plane and three nodes, and waits until the nodes are ready.
func startCluster() error {
	begun, token := time.Now(), rand.Text()
	if _, err := shell(network); err != nil {
		return err
	}
	err := steps(
		func() error { return selfSigned(serverCert, serverKey, "registry.example.com") },
		func() error {
			return writeFiles(kubeconfig, fmt.Sprintf(kubeconfigText, token), "tokens", token+",admin,1,system:masters\n", "Corefile", corefile, publicNames, "")
		},
		daemon("etcd", "etcd --data-dir /run/etcd"),
		daemon("apiserver", "kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "+gateway+
			" --tls-cert-file server.pem --tls-private-key-file server.key --token-auth-file tokens --authorization-mode RBAC"+
			" --service-account-key-file server.key --service-account-signing-key-file server.key --service-account-issuer local"+
			" --allow-privileged --service-cluster-ip-range 10.96.0.0/24 --kubelet-preferred-address-types InternalIP --enable-priority-and-fairness=false"),
		writeHelperImages, nodes[0].start, nodes[1].start, nodes[2].start, startRegistry,
		until("kubectl get --raw /readyz"),
		daemon("controllers", "kube-controller-manager --kubeconfig $KUBECONFIG --leader-elect=false --secure-port 0"+
			" --service-account-private-key-file server.key --root-ca-file server.pem --node-monitor-grace-period 5m"),
		daemon("scheduler", "kube-scheduler --kubeconfig $KUBECONFIG --leader-elect=false --secure-port 0"),
		daemon("coredns", "coredns -conf Corefile"),
		until("kubectl wait --for condition=Ready node/n1 node/n2 node/n3"),
	)
	fmt.Println("started the cluster in", time.Since(begun).Round(time.Second))
	return err
}

// steps runs functions in order, and stops at the first error.
func steps(all ...func() error) error {
	for _, step := range all {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// until returns a step that repeats a script until it succeeds.
func until(script string) func() error { return func() error { return retryShell(script) } }

// daemon returns a step that starts a command, which runs until the sandbox exits.
func daemon(name, command string) func() error {
	return func() error { return logged(name, command).Start() }
}

func logPath(name string) string { return state + "/log/" + name }

// logged returns a command whose output goes to a log.
func logged(name, command string) *exec.Cmd {
	return exec.Command("sh", "-c", "exec "+command+" >"+logPath(name)+" 2>&1")
}

// printLogs prints the end of each log, since the files are about to be removed.
func printLogs() {
	files, _ := filepath.Glob(logPath("*"))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		fmt.Printf("== %s\n%s\n", file, strings.Join(lines[max(0, len(lines)-8):], "\n"))
	}
}

// selfSigned writes a new certificate for a name and the gateway's address.
func selfSigned(certFile, keyFile, name string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, IPAddresses: []net.IP{net.ParseIP(gateway)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 1, 0),
	}
	cert, errCert := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, errKey := x509.MarshalECPrivateKey(key)
	return errors.Join(errCert, errKey, writeFiles(
		certFile, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})),
		keyFile, string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: private}))))
}
