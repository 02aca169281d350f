package config

// closed_sites.go lets a site fail alone if the file of one of its variables (NAME_FILE) cannot be read. No value
// stands in for the variable, and none of the site's other settings is used: they may be safe only with that value.

import (
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"edgecdn/dnsgeo"
	"edgecdn/internal/sitefile"
	"edgecdn/origin"
	"edgecdn/request/route"
	"edgecdn/server/stream"
)

// siteTypes are the blocks that can fail alone.
var siteTypes = []reflect.Type{
	reflect.TypeFor[route.Host](), reflect.TypeFor[origin.Config](), reflect.TypeFor[stream.Config](),
	reflect.TypeFor[dnsgeo.Zone](),
}

// A variableUse is a value of a site that comes from a variable's file.
type variableUse struct {
	site, key string // paths in the configuration
	line      int
	file      string
	err       error // set if the file cannot be read
}

func hostPath(i int) string { return "hosts[" + strconv.Itoa(i) + "]" }

func zonePath(i int) string { return "dns.zones[" + strconv.Itoa(i) + "]" }

// noteVariableFiles reports whether only one site depends on the value at path. If so, it records the value's files.
func (d *decoder) noteVariableFiles(files []variableFile, line int, path string) bool {
	if len(files) == 0 || d.site == "" || d.usesStandIns {
		return false
	}
	if isNeededByWholeNode(strings.Join(d.keys, ".")) {
		return false
	}
	for _, file := range files {
		d.variableUses = append(d.variableUses, variableUse{d.site, path, line, file.path, file.err})
	}
	return true
}

// isNeededByWholeNode reports whether a site's key affects the other sites. Without a site's name, its requests would go
// to a wildcard, or a parent zone. Without the form of its signed links, no log could mask those links.
func isNeededByWholeNode(keys string) bool {
	_, signedKey, _ := strings.Cut(keys, ".access.signed.")
	namesPartOfLink := signedKey == "signature" || signedKey == "expires" || signedKey == "prefix"
	return keys == "hosts.names" || keys == "dns.zones.name" || namesPartOfLink
}

// VariableFaults yields the unreadable files of variables, for lack of which some sites are closed.
func (c *Config) VariableFaults(yield func(sitefile.Fault) bool) {
	for _, use := range c.variableUses {
		if use.err != nil && !yield(sitefile.Fault{Path: use.file, Err: use.err}) {
			return
		}
	}
}

// closeSites closes each site that lacks a variable, with a warning. It records an error instead if the whole node
// needs that site, or if no site would be left.
func (c *Config) closeSites(d *decoder) {
	if c.dnsOnly {
		isUnused := func(use variableUse) bool { return !strings.HasPrefix(use.site, "dns.") }
		d.variableUses = slices.DeleteFunc(d.variableUses, isUnused)
	}
	c.variableUses = d.variableUses
	lacking := map[string]bool{}
	for _, use := range c.variableUses {
		if use.err != nil {
			lacking[use.site] = true
		}
	}
	if len(lacking) == 0 {
		return
	}
	c.addHostsOfOrigins(lacking)
	files := c.findSiteFiles() // while the closed sites still name their other files
	c.siteFiles = func() map[string][]string { return files }
	leavesNoSite := !c.hasSiteBesides(lacking)
	needed := c.sitesThatCannotClose()
	for _, use := range c.variableUses {
		switch {
		case use.err == nil:
		case leavesNoSite || needed[use.site]:
			d.causes = append(d.causes, use.err)
			d.decodeError(use.line, use.key, "%s", use.err)
		default:
			d.warn(use.key, use.err.Error()+": "+effectOfClosing(use.site)+", and its other settings are not checked")
		}
	}
	if !leavesNoSite {
		maps.DeleteFunc(lacking, func(site string, _ bool) bool { return needed[site] })
		c.close(lacking)
	}
}

func effectOfClosing(site string) string {
	switch {
	case strings.HasPrefix(site, "hosts"):
		return "this host responds with 503"
	case strings.HasPrefix(site, "origins"):
		return "the hosts of this origin respond with 503"
	case strings.HasPrefix(site, "streams"):
		return "this stream does not listen"
	}
	return "this zone answers SERVFAIL"
}

// addHostsOfOrigins adds the hosts that use one of the origins in sites. An origin's settings decide which spellings
// of a path its hosts refuse, so not even their cached responses may be served.
func (c *Config) addHostsOfOrigins(sites map[string]bool) {
	isListed := func(name string) bool { return sites[joinPath("origins", name)] }
	for i := range c.Hosts {
		if slices.ContainsFunc(c.Hosts[i].OriginNames(), isListed) {
			sites[hostPath(i)] = true
		}
	}
}

// hasSiteBesides reports whether the node has something to serve without some sites.
func (c *Config) hasSiteBesides(sites map[string]bool) bool {
	var all []string
	if c.dnsOnly {
		for i := range c.zones() {
			all = append(all, zonePath(i))
		}
	} else {
		for i := range c.Hosts {
			all = append(all, hostPath(i))
		}
		for name := range c.Streams {
			all = append(all, joinPath("streams", name))
		}
	}
	return slices.ContainsFunc(all, func(site string) bool { return !sites[site] })
}

// sitesThatCannotClose returns the origins of the node's own requests, and the streams whose connections would go to
// another stream or a host.
func (c *Config) sitesThatCannotClose() map[string]bool {
	sites := map[string]bool{}
	if ask := c.Server.TLS.ACME.Ask; ask != nil {
		sites[joinPath("origins", ask.Origin)] = true
	}
	for _, destination := range c.Server.AccessLog.Send {
		sites[joinPath("origins", destination.Origin)] = true
	}
	for name, s := range c.Streams {
		sites[joinPath("streams", name)] = len(s.Names) > 0
	}
	return sites
}

// close leaves only the names of some hosts and zones, and removes some origins and streams.
func (c *Config) close(sites map[string]bool) {
	_, publishedIsReplaced := c.Origins[route.Published]
	for i := range c.Hosts {
		if h := &c.Hosts[i]; sites[hostPath(i)] {
			*h = h.Closed(h.UsesPublished() && !publishedIsReplaced)
		}
	}
	for i, zone := range c.zones() {
		if sites[zonePath(i)] {
			c.DNS.Zones[i] = dnsgeo.Zone{Name: zone.Name, IsClosed: true}
		}
	}
	maps.DeleteFunc(c.Origins, func(name string, _ origin.Config) bool { return sites[joinPath("origins", name)] })
	maps.DeleteFunc(c.Streams, func(name string, _ stream.Config) bool { return sites[joinPath("streams", name)] })
}

func (c *Config) zones() []dnsgeo.Zone {
	if c.DNS == nil {
		return nil
	}
	return c.DNS.Zones
}
