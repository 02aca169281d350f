package view

import (
	"fmt"
	"testing"
)

func TestIdleHostsDoNotDisplaceOneWithOpenStreams(t *testing.T) {
	hosts := []Host{{Name: "streams", ByteRate: 1000}, {Name: "www", Rate: 1}}
	for i := range hostsShownMax {
		hosts = append(hosts, Host{Name: fmt.Sprint("idle", i)})
	}
	shown := mergeHosts(hosts, "")
	checkEqual(t, "the first hosts", []string{shown[0].Name, shown[1].Name}, []string{"www", "streams"})
}

func TestSelectedHostIsShownBesideTheBusiest(t *testing.T) {
	hosts := []Host{{Name: "quiet.test"}}
	for i := range 2 * hostsShownMax {
		hosts = append(hosts, Host{Name: fmt.Sprint(i), Rate: 1})
	}
	if shown := mergeHosts(hosts, "quiet.test"); len(shown) != hostsShownMax+1 || shown[hostsShownMax].Name != "quiet.test" {
		t.Errorf("got %v, want the busiest hosts and then quiet.test", shown)
	}
}
