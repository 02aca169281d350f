package view

import (
	"fmt"
	"testing"
)

func TestTenantSeesOnlyItsOwnRequestsAndFields(t *testing.T) {
	answer := tailResponse{Entries: []Entry{
		{Host: "other.test"}, {Host: "own.test.other.test"}, {Host: ""},
		{Host: "own.test:8443", Origin: "other", SharedWith: "7", Why: "cache.bypass is set at sites/other.yaml:3"},
	}}
	got := answer.forTenant([]string{"own.test"})
	want := tailResponse{Entries: []Entry{{Host: "own.test:8443", Origin: Hidden, Why: "cache.bypass is set"}}}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestTenantsLeaveWatchesForTheOperator(t *testing.T) {
	var c recorder
	c.init()
	var id uint64
	accepted := func(tries int, hosts ...string) (count int) {
		for range tries {
			id++
			if !c.serveTail(&tailQuery{Filter: Filter{AllowedHosts: hosts}, Follow: 1, Watch: id}).Refused {
				count++
			}
		}
		return count
	}
	tenants := accepted(watchesMax, "eager.test")
	if tenants != sameTenantWatchesMax {
		t.Errorf("one tenant got %d watches", tenants)
	}
	for i := range watchesMax {
		tenants += accepted(1, fmt.Sprint(i))
	}
	if operator := accepted(watchesMax); tenants != watchesMax/2 || operator != watchesMax/2 {
		t.Errorf("tenants got %d watches, and the operator %d", tenants, operator)
	}
}
