package node

import (
	"net/netip"
	"strings"
	"sync/atomic"

	"edgecdn/config"
	"edgecdn/request/route"
)

// routes owns the route table, which each reload replaces. Other components get its methods as hooks, so that they
// always ask the current table. The steps of a reload do not belong here, but in apply.go.
type routes struct {
	table     atomic.Pointer[route.Table]
	checked   atomic.Pointer[checkedRoutes] // nil outside a reload
	siteFiles siteFileTolerance
	stats     route.Stats // shared by all tables
}

// checkedRoutes carries the route table from checkConfig to apply, because compiling thousands of hosts
// takes a second.
type checkedRoutes struct {
	cfg   *config.Config
	table *route.Table
}

func (r *routes) current() *route.Table { return r.table.Load() }

// replace makes table the current table.
func (r *routes) replace(table *route.Table) {
	table.SetStats(&r.stats)
	r.table.Store(table)
}

// keepChecked keeps the table of a valid configuration for tableFor.
func (r *routes) keepChecked(cfg *config.Config, table *route.Table) {
	r.checked.Store(&checkedRoutes{cfg, table})
}

// tableFor returns the table that was kept for cfg, or else compiles a table.
func (r *routes) tableFor(cfg *config.Config) (*route.Table, error) {
	if checked := r.checked.Swap(nil); checked != nil && checked.cfg == cfg {
		return checked.table, nil
	}
	return r.load(cfg)
}

// load compiles the table that is to replace the current table, if there is any.
func (r *routes) load(cfg *config.Config) (*route.Table, error) {
	return route.LoadTable(cfg.Hosts, r.current(), r.siteFiles.allows)
}

func (r *routes) match(host, target string) (*route.Route, error) {
	return r.current().Match(host, target)
}

func (r *routes) withoutToken(url string) string { return r.current().WithoutToken(url) }

func (r *routes) maskSignatures(url string) string { return r.current().MaskSignatures(url) }

func (r *routes) mayBeSignedLink(host, target string) bool {
	return r.current().MayBeSignedLink(host, target)
}

func (r *routes) secrets(host string) route.Secrets { return r.current().Secrets(host) }

func (r *routes) namesOf(name string) []string { return r.current().NamesOf(name) }

func (r *routes) clientCA(name string) string { return r.current().ClientCA(name) }

func (r *routes) mayPurge(client netip.Addr) bool { return r.current().MayPurge(client) }

func (r *routes) addressPurgeRoute(method, host string, client netip.Addr) *route.Route {
	return r.current().AddressPurgeRoute(method, host, client)
}

func (r *routes) isPreview(name string) bool {
	matched, _ := r.match(name, "*")
	return matched != nil && matched.Preview
}

// hostOf returns the first name of the configured host that serves a name, or "".
func (r *routes) hostOf(name string) string {
	matched, _ := r.match(strings.ToLower(name), "*") // matched is set even if only some paths have an origin
	if matched == nil {
		return ""
	}
	return matched.Host
}
