package config

// site_files.go tells which sites need which files, so that a file that cannot be used fails only those sites.

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"syscall"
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
