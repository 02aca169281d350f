package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"edgecdn/server/certs"
)

const certRenewTimeout = certs.RenewTimeout + 10*time.Second

type certsCmd struct {
	List  certsListCmd  `cmd:"" default:"withargs" help:"Show the certificates of all nodes."`
	Renew certsRenewCmd `cmd:"" help:"Order ACME certificates with new keys now."`
}

type certsListCmd struct {
	nodeFlags `embed:""`
	Name      string `placeholder:"NAME" help:"Show only this name."`
	JSON      bool   `name:"json" help:"Print the response as JSON."`
}

// Help implements kong.HelpProvider.
func (c *certsListCmd) Help() string {
	return `Failing names come first, then those that expire first. Times are in UTC.

Examples:

  edge certs
  edge certs --name www.example.com --json`
}

// Run prints the certificates.
func (c *certsListCmd) Run() error {
	list, err := c.certificates(c.Name)
	if err != nil {
		return fmt.Errorf("certs: %w", err)
	}
	if c.JSON {
		return json.NewEncoder(os.Stdout).Encode(list)
	}
	return printCertificates(os.Stdout, list)
}

func (f nodeFlags) certificates(name string) (list certs.List, err error) {
	err = f.call(http.MethodGet, "/v1/certificates?name="+url.QueryEscape(name), &list)
	return list, err
}

func printCertificates(stdout io.Writer, list certs.List) error {
	table := newColumns(stdout)
	if len(list.Certificates) == 0 {
		fmt.Fprintln(table, "No certificates.")
	} else {
		fmt.Fprintln(table, "NAME\tSOURCE\tEXPIRES\tNODES\tNEXT ATTEMPT\tLAST ERROR")
	}
	for _, e := range list.Certificates {
		next := "-"
		if e.Source == certs.SourceACME {
			next = cmp.Or(utcMinute(e.NextAttempt), "now")
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", e.Name, e.Source, cmp.Or(utcMinute(e.Expires), "missing"), strings.Join(e.Nodes, ","), next, cmp.Or(e.LastError, "-"))
	}
	for _, node := range slices.Sorted(maps.Keys(list.Unavailable)) {
		fmt.Fprintf(table, "Node %s is not included: %s\n", node, list.Unavailable[node])
	}
	return table.Flush()
}

// utcMinute formats t in UTC, to the minute. It returns "" for the zero time.
func utcMinute(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("2006-01-02 15:04")
}

type certsRenewCmd struct {
	nodeFlags `embed:""`
	Names     []string `arg:"" optional:"" name:"name" help:"Names to renew."`
	All       bool     `help:"Renew all ACME certificates."`
	Revoke    bool     `help:"Revoke each old certificate once it is replaced. With --all, also replace the ACME account."`
}

// Help implements kong.HelpProvider.
func (c *certsRenewCmd) Help() string {
	return `Renewal is automatic. Use this to retry after fixing DNS, or after a key was stolen. The orders count against the CA's rate limits.

Examples:

  edge certs renew www.example.com
  edge certs renew --all --revoke`
}

// Run renews the certificates one at a time, and continues after a failure.
func (c *certsRenewCmd) Run() (err error) {
	if c.All == (len(c.Names) > 0) {
		return codedError{errors.New("certs renew: give either names or --all"), exitUsage}
	}
	if c.All {
		if c.Names, err = c.prepareAll(); err != nil {
			return fmt.Errorf("certs renew: %w", err)
		}
	}
	var failed []string
	for _, name := range c.Names {
		var renewed certs.Status
		path := fmt.Sprintf("/v1/certificates/%s/renew?revoke=%t&force=%t", url.PathEscape(name), c.Revoke, !c.All)
		if err := c.post(path, &renewed); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
			failed = append(failed, name)
			continue
		}
		fmt.Printf("%s: renewed, expires %s UTC\n", name, utcMinute(renewed.Expires))
	}
	if len(failed) > 0 {
		return fmt.Errorf("certs renew: %d of %d failed: %s", len(failed), len(c.Names), strings.Join(failed, " "))
	}
	return nil
}

// prepareAll returns the names that have an ACME certificate, and replaces the account for --revoke.
func (c *certsRenewCmd) prepareAll() (names []string, err error) {
	list, err := c.certificates("")
	if err != nil {
		return nil, err
	}
	for _, e := range list.Certificates {
		if e.Source == certs.SourceACME && e.Serial != "" {
			names = append(names, e.Name)
		}
	}
	if len(names) == 0 {
		fmt.Println("There are no ACME certificates.")
	}
	for _, node := range slices.Sorted(maps.Keys(list.Unavailable)) {
		fmt.Fprintf(os.Stderr, "Node %s is not included: %s\n", node, list.Unavailable[node])
	}
	if c.Revoke {
		if err := c.post("/v1/acme/replace-account", new(struct{})); err != nil {
			return nil, err
		}
		fmt.Println("Replaced the ACME account.")
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (c *certsRenewCmd) post(path string, result any) error {
	return c.callWith(nodeRequest{method: http.MethodPost, path: path, timeout: certRenewTimeout}, result)
}
