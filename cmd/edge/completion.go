package main

// completion.go derives shell completions from the command definitions.

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// completionScripts holds a script for each shell. The scripts get their candidates from edge complete,
// and fall back to file names if it prints none.
var completionScripts = map[string]string{
	"bash": `complete -o default -C "edge complete" edge
`,
	"zsh": `#compdef edge
local -a words_offered
words_offered=(${(f)"$(COMP_LINE="${words[1,CURRENT]}" edge complete)"})
if (( $#words_offered )); then compadd -a words_offered; else _files; fi
`,
	"fish": `function __edge_complete
    set -lx COMP_LINE (commandline -cp)
    edge complete
end
complete -c edge -n 'test -n "$(__edge_complete)"' -f
complete -c edge -a '(__edge_complete)'
`,
}

// completionCmd prints the completion script for a shell.
type completionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"bash, zsh or fish."`
}

// Help implements kong.HelpProvider.
func (*completionCmd) Help() string {
	return `Packages install these scripts. To install them manually:

  edge completion bash >/usr/share/bash-completion/completions/edge
  edge completion zsh >/usr/share/zsh/vendor-completions/_edge
  edge completion fish >/usr/share/fish/vendor_completions.d/edge.fish`
}

// Run prints the script.
func (c *completionCmd) Run() error {
	_, err := fmt.Print(completionScripts[c.Shell])
	return err
}

// completeCmd prints the completions for COMP_LINE, one per line. The completion scripts call it.
type completeCmd struct {
	Words []string `arg:"" optional:"" passthrough:""` // arguments that bash passes; ignored
}

// Run prints the completions.
func (*completeCmd) Run(app *kong.Kong) error {
	for _, word := range complete(app.Model.Node, os.Getenv("COMP_LINE")) {
		fmt.Println(word)
	}
	return nil
}

// complete returns the completions for the last word of line: the values of an enum flag, or else the
// subcommands. It adds the flags if the word starts with a dash or there are no subcommands.
func complete(command *kong.Node, line string) []string {
	typed := strings.Fields(line)
	last := ""
	if len(typed) > 1 && !strings.HasSuffix(line, " ") {
		last, typed = typed[len(typed)-1], typed[:len(typed)-1]
	}
	previous := ""
	for _, word := range typed[min(1, len(typed)):] {
		if i := slices.IndexFunc(command.Children, func(n *kong.Node) bool { return n.Name == word }); i >= 0 {
			command = command.Children[i]
		}
		previous = word
	}
	flags := slices.Concat(command.AllFlags(true)...)
	for _, f := range flags {
		if previous == "--"+f.Name && !f.IsBool() {
			return filterByPrefix(f.EnumSlice(), last)
		}
	}
	var words []string
	for _, child := range command.Children {
		if !child.Hidden {
			words = append(words, child.Name)
		}
	}
	if len(words) == 0 || strings.HasPrefix(last, "-") {
		for _, f := range flags {
			words = append(words, "--"+f.Name)
		}
	}
	return filterByPrefix(words, last)
}

func filterByPrefix(words []string, prefix string) []string {
	return slices.DeleteFunc(slices.Clone(words), func(word string) bool { return word == "" || !strings.HasPrefix(word, prefix) })
}
