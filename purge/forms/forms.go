// Package forms parses PURGE, BAN and PURGEKEYS requests, in the forms that applications send to
// Varnish.
//
// Their patterns are regular expressions in a few fixed shapes, which this package parses as text. Any
// other form is an error, because a purge that is confirmed but does nothing leaves old pages online.
package forms

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// Kind is the type of a Selection.
type Kind int

// The kinds of Selection.
const (
	URL     Kind = iota + 1 // Path, with its query
	Folder                  // Path and all below it; "" is the whole host
	Tags                    // responses with one of Tags
	AllTags                 // every response of the application
)

// Selection describes the responses that a request purges.
type Selection struct {
	Kind Kind
	Path string
	Tags []string
	Soft bool
	// Hosts are the names that the request lists in headers. The purge must cover them.
	Hosts []string
	// AllHosts is set if the request applies to every host.
	AllHosts bool
}

// builtinTagHeaders are read from every response. Cache-Groups is left out, because its values are quoted.
var builtinTagHeaders = []string{"cache-tag", "surrogate-key"}

// Parse reads a request. tagHeaders is the route's cache.groups, in lower case.
func Parse(method, target string, header http.Header, tagHeaders []string) (Selection, error) {
	p := parser{tagHeaders: slices.Concat(tagHeaders, builtinTagHeaders), isPattern: method == "BAN", needsTags: method == "PURGEKEYS"}
	for _, name := range slices.Sorted(maps.Keys(header)) {
		for _, value := range header[name] {
			if err := p.readHeader(strings.ToLower(name), strings.TrimSpace(value)); err != nil {
				return Selection{}, fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	switch {
	case p.allTags:
		p.Kind, p.Path, p.Tags = AllTags, "", nil
	case len(p.Tags) > 0:
		slices.Sort(p.Tags)
		p.Kind, p.Path, p.Tags = Tags, "", slices.Compact(p.Tags)
	case p.needsTags:
		return Selection{}, errors.New("the request names no cache tags")
	case p.Kind != 0 && target != "/":
		return Selection{}, errors.New("the request has both a path and X-Url: send one of them")
	case p.Kind == 0:
		var err error
		if p.Kind, p.Path, err = parseTarget(target, p.isPattern); err != nil {
			return Selection{}, err
		}
	}
	return p.Selection, nil
}

type parser struct {
	Selection
	tagHeaders []string
	isPattern  bool // the target is a pattern
	needsTags  bool
	allTags    bool
}

func (p *parser) readHeader(name, value string) (err error) {
	if responseHeader, ok := p.tagHeaderFor(name); ok {
		return p.readTags(name, responseHeader, value)
	}
	switch {
	case strings.HasSuffix(name, "purge-method"):
		return p.readMethod(strings.ToLower(value))
	case !mayBeSelectorHeader(name):
	case name == "x-url" && p.Kind == 0:
		p.Kind, p.Path, err = parseURLPattern(value)
	case name == "x-content-type" && matchesAll(value):
	case name == "x-host" || strings.HasSuffix(name, "purge-host"):
		var hosts []string
		hosts, err = parseHostPattern(value)
		p.Hosts, p.AllHosts = append(p.Hosts, hosts...), p.AllHosts || matchesAll(value)
	default:
		err = errors.New("edge cannot purge by this header; if it lists cache tags, add its name to cache.groups")
	}
	return err
}

// tagHeaderFor returns the response header whose tags a request header names.
func (p *parser) tagHeaderFor(name string) (responseHeader string, ok bool) {
	switch name {
	case "xkey-purge", "xkey-softpurge":
		responseHeader = "xkey"
	case "x-magento-tags-pattern", "x-cache-tags-pattern":
		responseHeader = strings.TrimSuffix(name, "-pattern")
	}
	if responseHeader == "" || slices.Contains(p.tagHeaders, name) && !slices.Contains(p.tagHeaders, responseHeader) {
		return name, slices.Contains(p.tagHeaders, name)
	}
	return responseHeader, true
}

func (p *parser) readTags(name, responseHeader, value string) error {
	if matchesAll(value) {
		p.allTags = true
		return nil
	}
	if !slices.Contains(p.tagHeaders, responseHeader) {
		return fmt.Errorf("edge does not record these cache tags: add %s to cache.groups", responseHeader)
	}
	parse := parseTags
	if strings.HasSuffix(name, "-pattern") || strings.HasPrefix(value, "(") {
		parse = parseTagPattern
	}
	tags, err := parse(value)
	p.Tags, p.Soft = append(p.Tags, tags...), p.Soft || name == "xkey-softpurge"
	return err
}

func (p *parser) readMethod(value string) error {
	switch value {
	case "default", "exact":
	case "regex":
		p.isPattern = true
	case "tags":
		p.needsTags = true
	default:
		return fmt.Errorf("%.40q is not supported: use default, regex or tags", value)
	}
	return nil
}

// selectorHeaderKeywords occur in the names of headers that widen or narrow a purge in other caches.
var selectorHeaderKeywords = []string{
	"all", "ban", "clear", "group", "groups", "host", "hosts", "invalidate", "invalidates", "keys", "path", "paths", "pattern", "pool", "prefix",
	"regex", "regexp", "surrogate", "tag", "tags", "uri", "url", "urls", "wildcard", "xkey", "ykey",
}

// mayBeSelectorHeader reports whether a header's name suggests that it chooses what is purged. Others
// are ignored: clients and proxies add headers for tracing and authentication.
func mayBeSelectorHeader(name string) bool {
	words := strings.FieldsFunc(name, func(c rune) bool { return c == '-' || c == '_' })
	has := func(some ...string) bool {
		return slices.ContainsFunc(some, func(word string) bool { return slices.Contains(words, word) })
	}
	if name == "host" || has("forwarded", "original", "real", "envoy", "datadog", "trace", "token", "secret") {
		return false
	}
	return has(selectorHeaderKeywords...) || name == "x-content-type" || name == "key" || name == "x-key" || has("cache") && has("key") ||
		strings.HasSuffix(name, "purge") && !has("soft")
}
