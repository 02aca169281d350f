package config

// site_files.go tells which sites need which files, so that a file that cannot be used fails only those sites.

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"syscall"

	"edgecdn/dnsgeo"
)

// SiteFiles returns the files and directories of hosts, origins, streams, zones and certificates, each with the names
// of the sites that need it. A certificate has no sites, because only its content tells its names. The first call takes
// about as long as a walk over all routes. The result must not be changed.
func (c *Config) SiteFiles() map[string][]string { return c.siteFiles() }

func (c *Config) findSiteFiles() map[string][]string {
	sitesByPath := map[string][]string{}
	add := func(site string, paths []string) {
		for _, path := range slices.Compact(slices.Sorted(slices.Values(paths))) {
			sitesByPath[path] = append(sitesByPath[path], site)
		}
	}
	variableFiles := map[string][]string{}
	for _, use := range c.variableUses {
		variableFiles[use.site] = append(variableFiles[use.site], use.file)
	}
	for _, pair := range c.Server.TLS.Certificates {
		sitesByPath[pair.Cert] = nil
		sitesByPath[pair.Key] = nil
	}
	filesByOrigin := map[string][]string{}
	for name, o := range c.Origins {
		filesByOrigin[name] = append(o.Files(), variableFiles[joinPath("origins", name)]...)
		for _, path := range filesByOrigin[name] {
			sitesByPath[path] = nil
		}
	}
	for i := range c.Hosts {
		h := &c.Hosts[i]
		paths := append(slices.Collect(h.Files), variableFiles[hostPath(i)]...)
		for _, name := range h.OriginNames() {
			paths = append(paths, filesByOrigin[name]...)
		}
		if len(h.Names) > 0 { // closeSites comes before the validation
			add(h.Names[0], paths)
		}
	}
	add("the ACME client", c.Server.TLS.ACME.Files())
	for _, name := range slices.Sorted(maps.Keys(c.Streams)) {
		add("the stream "+name, variableFiles[joinPath("streams", name)])
	}
	for i, zone := range c.zones() {
		add("the DNS zone "+zone.Name, append(zone.Files(), variableFiles[zonePath(i)]...))
	}
	return sitesByPath
}

// HasSeveralSites reports whether the node serves more than a site that needs some file. Zones count only for a zone's
// file: a node should not send visitors to itself if its only host fails.
func (c *Config) HasSeveralSites(file string) bool {
	sites := 0
	if !c.dnsOnly {
		sites = len(c.Hosts) + len(c.Streams)
	}
	if slices.ContainsFunc(c.zones(), func(z dnsgeo.Zone) bool { return slices.Contains(z.Files(), file) }) {
		sites += len(c.zones())
	}
	return sites > 1
}

// CheckNewSiteFiles returns an error if the configuration on disk names a site's file that cannot be read, and that
// the active configuration does not name. A new process would start without that file, and fail a site that works.
func (r *Reloader) CheckNewSiteFiles() error {
	current := r.Current()
	if r.path == "" || (fileDigest(r.path) == current.hash && len(current.Include) == 0) {
		return nil
	}
	next, err := load(r.path, current)
	if err != nil {
		return nil // the new process reports it, or is a release that understands the file
	}
	isDirectory := map[string]bool{}
	for _, o := range next.Origins {
		isDirectory[o.Directory] = true
	}
	var problems []error
	for _, path := range slices.Sorted(maps.Keys(next.SiteFiles())) {
		if _, known := current.SiteFiles()[path]; known || len(problems) == problemsMax {
			continue
		}
		if err := checkReadable(path, isDirectory[path]); err != nil {
			problems = append(problems, fmt.Errorf("the configuration names a new file: %w", err))
		}
	}
	return errors.Join(problems...)
}

// checkReadable opens a file or directory, without waiting if it is a pipe.
func checkReadable(path string, wantsDirectory bool) error {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	switch {
	case err != nil:
		return err
	case wantsDirectory && !info.IsDir():
		return fmt.Errorf("%s is not a directory", path)
	case !wantsDirectory && info.IsDir():
		return fmt.Errorf("%s is a directory", path)
	}
	return nil
}
