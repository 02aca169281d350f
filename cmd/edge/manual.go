package main

// manual.go generates the manual page from the command definitions.

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/alecthomas/kong"
)

// manualCmd prints edge(1).
type manualCmd struct{}

// Run prints the manual page.
func (manualCmd) Run(app *kong.Kong) error { return writeManual(os.Stdout, app.Model.Node) }

func writeManual(to io.Writer, root *kong.Node) error {
	w := bufio.NewWriter(to)
	fmt.Fprintf(w, ".TH EDGE 1 \"\" \"edge %s\"\n.SH NAME\nedge \\- self-hosted CDN: HTTP cache, load balancer and GeoDNS\n", escapeRoff(version))
	fmt.Fprintf(w, ".SH SYNOPSIS\n.B edge\n.I command\n.RI [ flags ]\n.SH DESCRIPTION\n%s.SH COMMANDS\n", roffPreformatted(description))
	for _, command := range root.Leaves(true) {
		writeCommand(w, command)
	}
	fmt.Fprintf(w, ".SH FILES\n.TP\n.I /etc/edge/edge.yaml\nConfiguration of an installed node.\n.TP\n.I /var/lib/edge\nData directory of an installed node.\n")
	return w.Flush()
}

func writeCommand(w io.Writer, command *kong.Node) {
	fmt.Fprintf(w, ".SS %s\n%s\n", escapeRoff(command.Summary()), escapeRoff(command.Help))
	for _, a := range command.Positional {
		fmt.Fprintf(w, ".TP\n.I %s\n%s\n", escapeRoff(a.Summary()), escapeRoff(a.Help))
	}
	for _, f := range command.Flags {
		if !f.Hidden {
			fmt.Fprintf(w, ".TP\n.B %s\n%s\n", escapeRoff(f.String()), escapeRoff(f.Help))
		}
	}
	if command.Detail != "" {
		fmt.Fprintf(w, ".PP\n%s", roffPreformatted(command.Detail))
	}
}

// roffPreformatted returns roff source that preserves the line breaks of text.
func roffPreformatted(text string) string { return ".nf\n" + escapeRoff(text) + "\n.fi\n" }

// escapeRoff escapes text so that roff does not interpret any of it as a command.
func escapeRoff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`).Replace(text)
	return strings.ReplaceAll("\n"+text, "\n.", "\n\\&.")[1:]
}
