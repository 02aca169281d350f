package config

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"edgecdn/request/route"
)

// HostsDigest identifies the hosts section, for comparison between nodes. It covers
// secrets, so it must not be logged or shown.
func (c *Config) HostsDigest() string { return c.hostsDigest }

// digestHosts hashes hosts before defaults are filled in, so that releases with different
// keys or defaults agree. The order of hosts and of keys does not matter.
func digestHosts(hosts []route.Host) string {
	sums := make([]string, len(hosts))
	var settings []string
	for i := range hosts {
		settings = appendSettings(settings[:0], "", reflect.ValueOf(&hosts[i]).Elem())
		sums[i] = digestSet(settings)
	}
	return digestSet(sums)
}

func digestSet(lines []string) string {
	slices.Sort(lines)
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(lines, "\n"))))
}

// appendSettings appends a line for v and for each value that is set inside it.
func appendSettings(lines []string, path string, v reflect.Value) []string {
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).IsZero() {
				continue
			}
			if key, inline := yamlKey(v.Type().Field(i)); inline {
				lines = appendSettings(lines, path, v.Field(i))
				lines = lines[:len(lines)-1] // an inlined struct is not a block in the file
			} else if key != "" {
				lines = appendSettings(lines, path+"."+key, v.Field(i))
			}
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			lines = appendSettings(lines, path+"."+strconv.Quote(key.String()), value)
		}
	case reflect.Slice:
		for i := range v.Len() {
			lines = appendSettings(lines, path+"."+strconv.Itoa(i), v.Index(i))
		}
	default:
		path += fmt.Sprintf("=%#v", v)
	}
	return append(lines, path)
}
