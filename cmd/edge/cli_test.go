package main

import (
	"testing"

	"github.com/alecthomas/kong"
)

func TestEveryCommandHasAHelpGroup(t *testing.T) {
	for _, c := range commandTree(t).Children {
		if c.Group == nil || commandGroups[c.Group.Key] == "" {
			t.Errorf("%s is in none of commandGroups", c.Name)
		}
	}
}

func TestPurgeTagIsAnAliasOfGroup(t *testing.T) {
	const want = `{"groups":{"host":"example.com","names":["news"]}}`
	for _, flag := range []string{"--group", "--tag"} {
		var c cli
		args := []string{"purge", flag, "example.com", "news"}
		if _, err := kong.Must(&c).Parse(args); err != nil {
			t.Fatal(err)
		}
		if body, err := c.Purge.body(c.Purge.Targets); err != nil || string(body) != want {
			t.Errorf("%s: %s, %v; want %s", flag, body, err, want)
		}
		if _, err := kong.Must(&cli{}).Parse(append(args, "--prefix")); err == nil {
			t.Errorf("%s is accepted with --prefix", flag)
		}
	}
}
