package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
	"github.com/google/go-cmp/cmp"
)

var updateReference = flag.Bool("update", false, "rewrite the command reference")

const (
	referenceFile = "../../docs/reference/commands.md"
	beginCommands = "<!-- commands: written by go test ./cmd/edge -run TestCommandReference -update -->\n"
)

// commandTables returns one table of commands for each group of the help.
func commandTables(root *kong.Node) string {
	var b strings.Builder
	var last string
	for _, command := range root.Leaves(true) {
		if group := command.ClosestGroup().Title; group != last {
			last = group
			title := strings.TrimPrefix(group, "Commands: ")
			fmt.Fprintf(&b, "\n## %s%s\n\n|Command|Purpose|\n|---|---|\n", strings.ToUpper(title[:1]), title[1:])
		}
		usage := command.FullPath()
		if command.Parent.DefaultCmd == command {
			usage = fmt.Sprintf("%s [%s]", command.Parent.FullPath(), command.Name)
		}
		for _, arg := range command.Positional {
			usage += " " + arg.Summary()
		}
		fmt.Fprintf(&b, "|`%s`|%s|\n", usage, command.Help)
	}
	return b.String()
}

func TestCommandReference(t *testing.T) {
	text, err := os.ReadFile(referenceFile)
	if err != nil {
		t.Fatal(err)
	}
	intro, _, ok := strings.Cut(string(text), beginCommands)
	if !ok {
		t.Fatalf("%s lacks the line %s", referenceFile, beginCommands)
	}
	want := intro + beginCommands + commandTables(kong.Must(&cli{}, kong.Name("edge"), commandGroups).Model.Node)
	if *updateReference {
		if err := os.WriteFile(referenceFile, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if diff := cmp.Diff(string(text), want); diff != "" {
		t.Errorf("%s is stale: run this test with -update\n%s", referenceFile, diff)
	}
}
