package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"edgecdn/admin"
)

// dnsTXTCmd manages temporary TXT records.
type dnsTXTCmd struct {
	List   dnsTXTListCmd   `cmd:"" default:"withargs" help:"List temporary TXT records."`
	Put    dnsTXTPutCmd    `cmd:"" help:"Set a name's TXT records on all nodes."`
	Delete dnsTXTDeleteCmd `cmd:"" help:"Delete a name's TXT records on all nodes."`
}

// dnsTXTListCmd lists the temporary TXT records.
type dnsTXTListCmd struct {
	nodeFlags `embed:""`
	JSON      bool `name:"json" help:"Print the response as JSON."`
}

// Help implements kong.HelpProvider.
func (c *dnsTXTListCmd) Help() string {
	return `Names must begin with an underscore and belong to a configured zone.

Examples:

  edge dns txt
  edge dns txt put _acme-challenge.cdn.example.com gfj9XqRg85nM --for 1h
  edge dns txt delete _acme-challenge.cdn.example.com`
}

// Run prints the records.
func (c *dnsTXTListCmd) Run() error { return c.run(os.Stdout) }

func (c *dnsTXTListCmd) run(stdout io.Writer) error {
	var list admin.TXTList
	err := c.callOrPrint(http.MethodGet, "/v1/dns/txt", &list, c.JSON, stdout)
	if err != nil {
		return fmt.Errorf("dns txt: %w", err)
	}
	if c.JSON {
		return nil
	}
	w := newColumns(stdout)
	fmt.Fprintln(w, "NAME\tUNTIL\tVALUES")
	for _, r := range list.Records {
		fmt.Fprintf(w, "%s\t%s\t%q\n", r.Name, r.Expires.Format(time.RFC3339), r.Values)
	}
	return w.Flush()
}

// dnsTXTPutCmd replaces or adds to a name's TXT records.
type dnsTXTPutCmd struct {
	nodeFlags `embed:""`
	Add       bool          `help:"Keep the existing records. Always on for _acme-challenge names."`
	For       time.Duration `default:"24h" placeholder:"DURATION" help:"Delete the records after this time, at most 30 days."`
	Name      string        `arg:"" help:"Name, such as _acme-challenge.cdn.example.com."`
	Values    []string      `arg:"" help:"Values; each is a record."`
}

// Help implements kong.HelpProvider.
func (c *dnsTXTPutCmd) Help() string {
	return `Replaces the name's records unless --add is given. Names that begin with _acme-challenge. keep their records: a certificate for a name and its wildcard needs two values, and ACME clients call their hook once for each.

Examples:

  edge dns txt put _acme-challenge.cdn.example.com gfj9XqRg85nM --for 1h
  edge dns txt put _site-verification.cdn.example.com 8c1d --add`
}

// flagPattern matches flags, including mistyped ones. An ACME value has 43 characters and never
// matches.
var flagPattern = regexp.MustCompile(`^(-h|--[a-z][a-z-]{0,19}(=.*)?|-(add|for|admin|token|data|help)(=.*)?)$`)

// insertDashesBeforeTXTValues moves the name and values of "dns txt put" after a "--" argument, since
// one ACME value in 64 starts with a dash.
func insertDashesBeforeTXTValues(args []string) []string {
	command := []string{"dns", "txt", "put"}
	if len(args) < len(command) || !slices.Equal(args[:len(command)], command) || slices.Contains(args, "--") {
		return args
	}
	var values []string
	flagValue := false
	for _, arg := range args[len(command):] {
		if !flagValue && !flagPattern.MatchString(arg) {
			values = append(values, arg)
			continue
		}
		command = append(command, arg)
		flagValue = !flagValue && !strings.Contains(arg, "=") && !slices.Contains([]string{"--add", "--help", "-h"}, arg)
	}
	return slices.Concat(command, []string{"--"}, values)
}

// Run sets the records.
func (c *dnsTXTPutCmd) Run() error { return c.run(os.Stdout) }

func (c *dnsTXTPutCmd) run(stdout io.Writer) error {
	fields := map[string]any{"values": c.Values, "lifetime": c.For.String()}
	others := ""
	if c.Add || strings.HasPrefix(strings.ToLower(c.Name), "_acme-challenge.") {
		fields["add"], others = true, ", besides any earlier ones"
	}
	body, err := json.Marshal(fields)
	if err == nil {
		err = c.changeTXT(http.MethodPut, c.Name, body)
	}
	if err != nil {
		return fmt.Errorf("dns txt put: %w", err)
	}
	_, err = fmt.Fprintf(stdout, "%s has %d TXT records for %v%s\n", c.Name, len(c.Values), c.For, others)
	return err
}

// dnsTXTDeleteCmd deletes a name's TXT records.
type dnsTXTDeleteCmd struct {
	nodeFlags `embed:""`
	Name      string `arg:"" help:"Name, such as _acme-challenge.cdn.example.com."`
}

// Help implements kong.HelpProvider.
func (c *dnsTXTDeleteCmd) Help() string {
	return `Example:

  edge dns txt delete _acme-challenge.cdn.example.com`
}

// Run deletes the records.
func (c *dnsTXTDeleteCmd) Run() error {
	if err := c.changeTXT(http.MethodDelete, c.Name, nil); err != nil {
		return fmt.Errorf("dns txt delete: %w", err)
	}
	return nil
}

func (f nodeFlags) changeTXT(method, name string, body []byte) error {
	resp, err := f.send(nodeRequest{method: method, path: "/v1/dns/txt/" + url.PathEscape(name), body: body, timeout: requestTimeout})
	if err == nil && resp.status != http.StatusOK {
		err = resp.asError()
	}
	return err
}
