package main

import (
	"slices"
	"strings"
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

// The container image names its data directory only in EDGE_DATA.
func TestCommandsThatReadTheDataDirectoryUseEdgeData(t *testing.T) {
	found := 0
	var check func(command *kong.Node)
	check = func(command *kong.Node) {
		for _, flag := range command.Flags {
			if flag.Name != "data" || flag.Default == "" { // init and serve create the directory
				continue
			}
			if found++; !slices.Equal(flag.Envs, []string{"EDGE_DATA"}) {
				t.Errorf("edge %s --data reads %q", command.Path(), flag.Envs)
			}
		}
		for _, child := range command.Children {
			check(child)
		}
	}
	if check(kong.Must(&cli{}).Model.Node); found == 0 {
		t.Error("no command has --data")
	}
}

func TestUserAgentsAreShownWhole(t *testing.T) {
	agent := strings.Repeat("Mozilla/5.0 ", 16) + "GreedyBot"
	screen := redraw("1.0  "+(&topCmd{By: "agents"}).keyText(agent, 80)+"\n", 80, 24, true)
	if rows := strings.Split(screen, "\x1b[K\n"); len(rows) != 4 || !strings.Contains(strings.Join(rows, ""), agent) {
		t.Errorf("got %q, want the whole user agent in three rows", screen)
	}
}
