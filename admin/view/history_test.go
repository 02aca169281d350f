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
	shown := mergeHosts(hosts)
	checkEqual(t, "the first hosts", []string{shown[0].Name, shown[1].Name}, []string{"www", "streams"})
}
