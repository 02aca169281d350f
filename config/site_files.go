package config

// site_files.go tells which sites need which files, so that a file that cannot be used fails only those sites.

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
)

// SiteFiles returns the files and directories of hosts, origins and certificates, each with the indexes of the hosts
// that need it. A certificate has no hosts, because only its content tells its names. The first call takes about as long
// as a walk over all routes. The result must not be changed.
func (c *Config) SiteFiles() map[string][]int { return c.siteFiles() }

func (c *Config) findSiteFiles() map[string][]int {
	hostsByPath := map[string][]int{}
	for _, pair := range c.Server.TLS.Certificates {
		hostsByPath[pair.Cert] = nil
		hostsByPath[pair.Key] = nil
	}
	filesByOrigin := map[string][]string{}
	for name, o := range c.Origins {
		filesByOrigin[name] = o.Files()
		for _, path := range filesByOrigin[name] {
			hostsByPath[path] = nil
		}
	}
	for i := range c.Hosts {
		paths := slices.Collect(c.Hosts[i].Files)
		for _, name := range c.Hosts[i].OriginNames() {
			paths = append(paths, filesByOrigin[name]...)
		}
		slices.Sort(paths)
		for _, path := range slices.Compact(paths) {
			hostsByPath[path] = append(hostsByPath[path], i)
		}
	}
	return hostsByPath
}

// CheckNewSiteFiles returns an error if the configuration on disk names a site's file that is missing, and that the
// active configuration does not name. A new process would start without that file, and fail a site that works.
func (r *Reloader) CheckNewSiteFiles() error {
	current := r.Current()
	if r.path == "" || (fileDigest(r.path) == current.hash && len(current.Include) == 0) {
		return nil
	}
	next, err := load(r.path, current)
	if err != nil {
		return nil // the new process reports it, or is a release that understands the file
	}
	var problems []error
	for _, path := range slices.Sorted(maps.Keys(next.SiteFiles())) {
		if _, known := current.SiteFiles()[path]; known || len(problems) == problemsMax {
			continue
		}
		if _, err := os.Stat(path); err != nil {
			problems = append(problems, fmt.Errorf("the configuration names a new file: %w", err))
		}
	}
	return errors.Join(problems...)
}
