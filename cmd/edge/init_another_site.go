package main

// init_another_site.go says how to add a site to an edge.yaml that edge init must not replace.

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
)

// originNameMax leaves room within the configuration's limit for a prefix.
const originNameMax = 50

var notInOriginName = regexp.MustCompile(`[^a-z0-9]+`)

// existsError refuses to replace a file. If that is edge.yaml and the flags name a site, it has the site's entries.
func (c *initCmd) existsError(name string, s templateData) error {
	refusal := fmt.Errorf("init: %s already exists, so nothing was written: move it, or choose another --dir", filepath.Join(c.Dir, name))
	if name != "edge.yaml" || len(c.Host) == 0 {
		return refusal
	}
	s.OriginName = originNameFor(c.Host[0])
	text, err := renderTemplate("shapes/edge.yaml", &s)
	if err != nil {
		return fmt.Errorf("init: %w", err)
	}
	_, entries, _ := strings.Cut(text, "\norigins:\n")
	const advice = "To add this site to the file instead, paste each entry below its existing origins: or hosts: line."
	return fmt.Errorf("%w.\n%s\n\norigins:\n%s", refusal, advice, strings.TrimRight(entries, "\n"))
}

// originNameFor derives an origin's name from a host's, so that each site gets its own.
func originNameFor(host string) string {
	name := strings.ToLower(strings.ReplaceAll(host, "*", "any"))
	name = notInOriginName.ReplaceAllString(name, "-")
	name = name[:min(len(name), originNameMax)]
	if name == "" || name[0] < 'a' { // a name must begin with a letter
		return "site-" + name
	}
	return name
}
