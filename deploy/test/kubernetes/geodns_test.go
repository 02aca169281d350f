package kubernetes

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// testGeoDNS covers deploy/kubernetes/base, with clients that follow its DNS answers.
func testGeoDNS(t *testing.T) {
	o := newOperator(t, "geodns")
	o.initialize(t, o.take(t, "kubernetes.md", "--base ../base"))
	o.merge(t, "kustomization.yaml", o.fragment(t, "secretGenerator"))
	o.merge(t, "edge.yaml", o.fragment(t, "name_servers"))
	members := "kubectl -n geodns exec daemonset/edge -c edge -- /edge nodes"
	step(t, "install", func(t *testing.T) {
		o.run(t, strings.ReplaceAll(o.take(t, "kubernetes.md", "enforce=privileged"), "NODE", "n1 n2 n3"))
		o.kubectl(t, "wait --for jsonpath={.status.numberAvailable}=3 --timeout 4m daemonset/edge")
		awaitMembers(t, o, members)
	})
	r := &resolvers{}
	check(t, r.refresh())
	every(t, 500*time.Millisecond, func() { _ = r.refresh() }) // if this keeps failing, so do requests
	step(t, "rolling update", func(t *testing.T) {
		underLoad(t, 1500, r.next, func() {
			o.replace(t, "edge.yaml", "stale_if_error: 24h", "stale_if_error: 12h")
			out := o.run(t, o.take(t, "kubernetes.md", "EDGE_HOST_IP=192.0.2.1"), "daemonset.apps/edge configured", "successfully rolled out")
			if strings.Contains(out, "drain_delay") {
				t.Error(out)
			}
		})
	})
	step(t, "retire a machine", func(t *testing.T) {
		underLoad(t, 1, r.next, func() {
			o.run(t, strings.ReplaceAll(o.take(t, "kubernetes.md", "NODE edge-"), "NODE", nodes[2].name()), "condition met")
		})
		o.kubectl(t, "exec daemonset/edge -c edge -- /edge purge --wait https://www.example.com/")
	})
}

// resolvers simulates many DNS resolvers. Each caches the first address of an answer for its whole TTL.
type resolvers struct {
	mu      sync.Mutex
	answers []answer // the oldest first
	failure error
	queries int
	turn    int
}

type answer struct {
	address string
	expires time.Time
}

// refresh adds an answer from the next name server that responds.
func (r *resolvers) refresh() (err error) {
	r.queries++
	var a answer
	for i := range nodes {
		if a, err = resolve(nodes[(r.queries+i)%len(nodes)]); err == nil {
			break
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failure = err; err == nil {
		r.answers = append(r.answers, a)
	}
	return err
}

// resolve queries a node for the site's address. The answer must be signed.
func resolve(server node) (answer, error) {
	begun := time.Now()
	response, err := dns.Exchange(new(dns.Msg).SetQuestion("www.cdn.example.com.", dns.TypeA).SetEdns0(1232, true), server.address()+":53")
	if err != nil {
		return answer{}, err
	}
	if slices.ContainsFunc(response.Answer, func(r dns.RR) bool { return r.Header().Rrtype == dns.TypeRRSIG }) {
		if first, ok := response.Answer[0].(*dns.A); ok {
			return answer{first.A.String(), begun.Add(time.Duration(first.Hdr.Ttl) * time.Second)}, nil
		}
	}
	return answer{}, fmt.Errorf("no signed address in:\n%v", response)
}

// next returns the addresses that are still cached, in round-robin order.
func (r *resolvers) next() (string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.answers = slices.DeleteFunc(r.answers, func(a answer) bool { return time.Now().After(a.expires) })
	if len(r.answers) == 0 {
		return "", errors.Join(errors.New("all answers have expired"), r.failure)
	}
	r.turn++
	return r.answers[r.turn%len(r.answers)].address, nil
}
