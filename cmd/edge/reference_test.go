package main

import (
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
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

// isNodeFlag reports whether the flag is one of nodeFlags, which the introduction covers.
func isNodeFlag(f *kong.Flag) bool {
	fields := reflect.VisibleFields(reflect.TypeFor[nodeFlags]())
	return slices.ContainsFunc(fields, func(field reflect.StructField) bool { return field.Tag.Get("help") == f.Help })
}

// withoutNodeFlags returns a sentence that names the commands which do not take nodeFlags.
func withoutNodeFlags(root *kong.Node) string {
	var names []string
	for _, command := range root.Leaves(true) {
		if !slices.ContainsFunc(slices.Concat(command.AllFlags(true)...), isNodeFlag) {
			names = append(names, "`"+strings.TrimPrefix(command.FullPath(), "edge ")+"`")
		}
	}
	return "\nAll commands take these flags, except " + strings.Join(names, ", ") + ".\n"
}

// commandTables returns a section for each group of the help, with its commands and their flags.
func commandTables(root *kong.Node) string {
	var b strings.Builder
	var last string
	b.WriteString(withoutNodeFlags(root))
	for _, command := range root.Leaves(true) {
		if group := command.ClosestGroup().Title; group != last {
			last = group
			title := strings.TrimPrefix(group, "Commands: ")
			fmt.Fprintf(&b, "\n## %s%s\n", strings.ToUpper(title[:1]), title[1:])
		}
		usage := command.FullPath()
		if command.Parent.DefaultCmd == command {
			usage = fmt.Sprintf("%s [%s]", command.Parent.FullPath(), command.Name)
		}
		for _, arg := range command.Positional {
			usage += " " + arg.Summary()
		}
		fmt.Fprintf(&b, "\n### `%s`\n\n%s%s", usage, command.Help, flagTable(command))
	}
	return b.String()
}

// requirement describes a required flag, which another of its xor group may replace.
func requirement(command *kong.Node, flag *kong.Flag) string {
	for _, other := range command.Flags {
		if other != flag && len(flag.Xor) > 0 && slices.Equal(other.Xor, flag.Xor) {
			return " Give either this or `--" + other.Name + "`."
		}
	}
	return " Required."
}

// flagTable describes a command's arguments and flags.
func flagTable(command *kong.Node) string {
	var rows strings.Builder
	escape := strings.NewReplacer("|", `\|`, "*", `\*`, "<", `\<`)
	row := func(name string, v *kong.Value) {
		help := escape.Replace(v.Help)
		if v.Flag != nil && v.Required {
			help += requirement(command, v.Flag)
		}
		if v.Default != "" && !strings.Contains(help, "Default:") {
			help += " Default: `" + v.Default + "`."
		}
		for _, variable := range v.Tag.Envs {
			help += " Environment: `" + variable + "`."
		}
		fmt.Fprintf(&rows, "|`%s`|%s|\n", strings.ReplaceAll(name, "|", `\|`), help)
	}
	for _, arg := range command.Positional {
		row("<"+arg.Name+">", arg)
	}
	for _, f := range slices.Concat(command.AllFlags(true)...) {
		if !isNodeFlag(f) && f.Name != "help" {
			row(f.String(), f.Value)
		}
	}
	if rows.Len() == 0 {
		return "\n"
	}
	return "\n\n|Argument or flag|Meaning|\n|---|---|\n" + rows.String()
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
