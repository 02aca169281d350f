package main

// init_pull_zone.go implements edge init --pull-zone.

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"golang.org/x/net/idna"

	"edgecdn/internal/authority"
	"edgecdn/internal/target"
)

const (
	pullZoneExample = "edge init --pull-zone https://www.example.com --host cdn.example.com --folder /assets"
	// defaultInitOrigin repeats the default in the tag of initCmd.Origin.
	defaultInitOrigin = "http://127.0.0.1:9000"
)

func (c *initCmd) isPullZone() bool { return c.PullZone != nil || c.Folder != nil }

// mentionsPullZone reports whether arguments that cannot be parsed were meant to create a pull zone.
func mentionsPullZone(args []string) bool {
	return args[0] == "init" && slices.ContainsFunc(args, func(arg string) bool {
		return strings.Contains(arg, "pull-zone") || strings.HasPrefix(arg, "--folder")
	})
}

func withPullZoneExample(err error) error {
	return fmt.Errorf("%w\nExample: %s", err, pullZoneExample)
}

// adaptToPullZone checks the flags of a pull zone, and makes the site the origin.
func (c *initCmd) adaptToPullZone(s *templateData) error {
	switch {
	case c.PullZone == nil:
		return errors.New("--folder needs --pull-zone with the site's URL")
	case c.Origin != defaultInitOrigin:
		return errors.New("remove --origin: the URL after --pull-zone is the origin")
	case len(c.Host) == 0:
		return errors.New("--pull-zone needs --host with the CDN's name")
	case len(c.Folder) == 0:
		return errors.New("--pull-zone needs --folder with a public folder of the site")
	}
	scheme, site, err := c.parseSite()
	if err != nil {
		return fmt.Errorf("--pull-zone %q %w", *c.PullZone, err)
	}
	for _, text := range c.Host {
		if err := checkPunycode(text); err != nil {
			return fmt.Errorf("--host %q %w", text, err)
		}
		name, ok := authority.Parse(text, "")
		if !ok || name != authority.WithoutPort(name) {
			return fmt.Errorf("--host %q must be the CDN's name, without a scheme, port or wildcard", text)
		}
		if name == site {
			return fmt.Errorf("--host %q is the site itself: give the CDN another name", text)
		}
	}
	var patterns []string
	for _, folder := range c.Folder {
		pattern, err := folderPattern(folder)
		if err != nil {
			return fmt.Errorf("--folder %q %w", folder, err)
		}
		patterns = append(patterns, pattern)
	}
	s.Origin = scheme + "://" + site
	s.HealthHost = site
	s.Folders = quoteList(patterns)
	return nil
}

// parseSite returns the scheme and the authority of --pull-zone.
func (c *initCmd) parseSite() (scheme, site string, err error) {
	scheme, rest, _ := strings.Cut(*c.PullZone, "://")
	scheme = strings.ToLower(scheme)
	name, sitePath, _ := strings.Cut(rest, "/")
	if err := checkPunycode(name); err != nil {
		return "", "", err
	}
	site, ok := authority.Parse(strings.ToLower(name), scheme)
	if !ok || (scheme != "http" && scheme != "https") || strings.ContainsAny(sitePath, "?#") {
		return "", "", errors.New("must be https:// or http:// and the site's name, without a path")
	}
	if sitePath != "" {
		const advice = "must be the site's name without a path: put the path in each folder, as in --folder %s"
		return "", "", fmt.Errorf(advice, folderBelow(sitePath, c.Folder[0]))
	}
	return scheme, site, nil
}

// folderBelow returns a folder with the site's path in front, unless it begins with that path.
func folderBelow(sitePath, folder string) string {
	sitePath = path.Join("/", sitePath)
	folder = path.Join("/", folder)
	if strings.HasPrefix(folder+"/", sitePath+"/") {
		return folder
	}
	return path.Join(sitePath, folder)
}

// checkPunycode returns an error with the right spelling of an international name, which may have a port.
func checkPunycode(text string) error {
	name := authority.WithoutPort(text)
	ascii, err := idna.Lookup.ToASCII(name)
	if err != nil || ascii == strings.ToLower(name) {
		return nil
	}
	return fmt.Errorf("is not ASCII: write the name in Punycode, as %s", ascii)
}

// folderPattern returns the path pattern for a folder written as assets, /assets, /assets/ or /assets/*.
func folderPattern(folder string) (string, error) {
	path := "/" + strings.Trim(strings.TrimSuffix(strings.TrimSpace(folder), "/*"), "/")
	switch {
	case path == "/":
		return "", errors.New("would expose the whole site: name its public folders")
	case strings.Contains(path, " /"):
		return "", errors.New("names several folders: repeat --folder for each")
	case strings.ContainsAny(path, `*?#$;\`), strings.Contains(path, "//"), target.HasDotSegment(path):
		return "", errors.New(`must be a folder's path in the site's URLs, without //, dot segments or any of *?#$;\`)
	}
	// Package url would also escape characters that browsers send as they are, such as parentheses.
	var escaped strings.Builder
	for _, c := range []byte(path) {
		if c <= ' ' || c > '~' {
			fmt.Fprintf(&escaped, "%%%02X", c)
		} else {
			escaped.WriteByte(c)
		}
	}
	return target.Canonical(escaped.String()) + "/*", nil
}
