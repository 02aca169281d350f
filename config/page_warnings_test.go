package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWarnsOfTTLForAllPages(t *testing.T) {
	const ttl, warning = "freshness: [{lifetime: 1h}]", "cache.freshness: shares pages"
	cases := map[string]string{}
	for text, want := range map[string]string{
		`cache: {TTL}`:                         "hosts[0]." + warning,
		`cache: {TTL, key: {cookies: [lang]}}`: warning,
		`cache: {TTL}, rules: [{when: {cookies: [login]}, cache: {bypass: true}}]`:    warning,
		`cache: {TTL}, rules: [{when: {cookies: [a]}, cache: {key: {only: true}}}]`:   warning,
		`cache: {TTL}, rules: [{when: {query: [a]}, cache: {key: {only: true}}}]`:     warning,
		`cache: {TTL}, rules: [{when: {cookies: ["*"]}, cache: {key: {only: true}}}]`: "",
		`cache: {freshness: [{types: ["text/*"], status: [2xx], lifetime: 1s}]}`:      warning,
		`routes: [{path: /*, cache: {TTL}}]`:                                          "routes[0]." + warning,
		`rules: [{when: {not: {cookies: [login]}}, cache: {TTL}}]`:                    "rules[0]." + warning,
		`cache: {TTL, key: {only: true}}`:                                             "",
		`cache: {key: {only: true}}, routes: [{path: /*, cache: {TTL}}]`:              "",
		`cache: {TTL, key: {cookies: ["!_ga"]}}`:                                      "",
		`cache: {TTL}, request: {remove: [Cookie]}`:                                   "",
		`cache: {TTL}, rules: [{when: {cookies: ["*"]}, cache: {bypass: true}}]`:      "",
		`cache: {freshness: [{types: ["image/*"], lifetime: 1h}]}`:                    "",
		`routes: [{path: /assets/*, cache: {TTL}}]`:                                   "",
		`rules: [{when: {path: ["*.css"]}, cache: {TTL}}]`:                            "",
	} {
		cases[strings.Replace(text, "TTL", ttl, 1)+", "] = want
	}
	wantWarnings(t, minimalConfig, "origin: web", cases)
}

func TestExamplesShareNoPersonalPages(t *testing.T) {
	files, _ := filepath.Glob("../deploy/examples/*.yaml")
	if len(files) == 0 {
		t.Fatal("no examples")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if c, err := Parse(file, text, environment("")); err != nil {
			t.Error(err)
		} else if got := fmt.Sprint(c.Warnings()); strings.Contains(got, "cache.key.only") {
			t.Errorf("want no warning about cookies: %s", got)
		}
	}
}

func TestWarnsOfAMaintenancePageThatIsTooLarge(t *testing.T) {
	const warning = " is larger than 64 KiB"
	dir := t.TempDir()
	for name, size := range map[string]int{"fits": 64 << 10, "large": 64<<10 + 1} {
		if err := os.WriteFile(filepath.Join(dir, name), make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cases := map[string]string{}
	for text, want := range map[string]string{
		"pages: {503: DIR/large}":                warning,
		"pages: {5xx: DIR/large}":                warning,
		"page: DIR/large, statuses: [503]":       warning,
		"pages: {503: DIR/fits, 5xx: DIR/large}": "",
		"pages: {404: DIR/large}":                "",
	} {
		cases["fallback: {"+strings.ReplaceAll(text, "DIR", dir)+"}, "] = want
	}
	wantWarnings(t, minimalConfig, "origin: web", cases)
}
