package main

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"edgecdn/admin"
)

// tokenCmd manages admin tokens.
type tokenCmd struct {
	New    tokenNewCmd    `cmd:"" help:"Create a token and print its entry for edge.yaml."`
	List   tokenListCmd   `cmd:"" help:"Show the tokens of a node."`
	Revoke tokenRevokeCmd `cmd:"" help:"Revoke a token permanently on all nodes."`
}

// Help implements kong.HelpProvider.
func (c *tokenCmd) Help() string {
	return `edge.yaml stores each token's hash and scopes. A token has only the permissions of its scopes.

Examples:

  edge token new prometheus --scope read
  edge token list
  edge token revoke cms`
}

// tokenNewCmd creates a token and prints its entry for edge.yaml.
type tokenNewCmd struct {
	Name    string        `arg:"" help:"Name that identifies the token in edge.yaml, logs and receipts."`
	Scope   []string      `required:"" placeholder:"SCOPE" help:"Scope to grant: purge, purge:all, preload, publish, publish:previews, read, requests, history, config, measures, drain or dns; may be repeated."`
	Host    []string      `placeholder:"HOST" help:"Limit the purge, requests, history, measures, preload and publish scopes to this host or wildcard, such as *.example.com; may be repeated."`
	Expires time.Duration `placeholder:"TIME" help:"Expire the token after this time, such as 720h. Default: never."`
	Data    string        `env:"EDGE_DATA" default:"./data" placeholder:"DIR" help:"Data directory of a local node, to print the entry that keeps its generated token valid."`
}

// Help implements kong.HelpProvider.
func (c *tokenNewCmd) Help() string {
	return `Prints a random 256-bit token and an entry for edge.yaml with its hash and scopes. The entry is not secret; add it on every node. The token is shown only once. Nodes accept it after their automatic reload.

The first entry in admin.tokens disables the token that the node generated, so the command shows how to keep access, unless the local node already has entries.

Examples:

  edge token new prometheus --scope read
  edge token new cms --scope purge --host www.example.com --host '*.img.example.com'
  edge token new deploy --scope purge --scope purge:all --scope read --expires 720h`
}

// Run prints a token.
func (c *tokenNewCmd) Run() error {
	if err := c.run(os.Stdout, time.Now()); err != nil {
		return err
	}
	if !c.nodeHasConfiguredTokens() {
		fmt.Fprint(os.Stderr, c.lockoutWarning())
	}
	return nil
}

// localNodeTimeout limits the wait for a node that the command does not need.
const localNodeTimeout = 2 * time.Second

// nodeHasConfiguredTokens reports whether the local node confirms that admin.tokens is not empty.
func (c *tokenNewCmd) nodeHasConfiguredTokens() bool {
	local := nodeFlags{Data: c.Data}
	if os.Getenv("EDGE_ADMIN") == "" { // otherwise these belong to another node
		local.Token = os.Getenv("EDGE_TOKEN")
		local.CACert = os.Getenv("EDGE_CACERT")
	}
	var list admin.TokenList
	err := local.callWith(nodeRequest{method: http.MethodGet, path: "/v1/tokens", timeout: localNodeTimeout}, &list)
	return err == nil && slices.ContainsFunc(list.Tokens, func(t admin.TokenStatus) bool { return t.Source == "config" })
}

// lockoutWarning explains how to keep access when admin.tokens replaces the generated token.
func (c *tokenNewCmd) lockoutWarning() string {
	const warning = "\nWarning: the first entry in admin.tokens disables the generated admin.token, which\n" +
		"edge status, purge and reload use. If the list is empty now, "
	path, scopes := filepath.Join(findData(c.Data), admin.TokenFile), admin.AllScopes()
	token, err := admin.ReadToken(path)
	if err != nil {
		return fmt.Sprintf("%salso add a token for\nyourself, and set it in EDGE_TOKEN:\n\n  edge token new operator --scope %s\n", warning, strings.Join(scopes, ","))
	}
	return fmt.Sprintf("%salso add this entry\nto keep %s valid (each node generates its own):\n\n    - name: %q\n      sha256: %x\n      scopes: [%s]\n",
		warning, path, "local-operator", sha256.Sum256([]byte(token)), quoteList(scopes))
}

func (c *tokenNewCmd) run(stdout io.Writer, now time.Time) error {
	token, hash := admin.NewToken()
	add := admin.Token{Name: c.Name, SHA256: hash, Scopes: c.Scope, Hosts: c.Host}
	if c.Expires < 0 {
		return codedError{errors.New("token new: --expires is in the past"), exitUsage}
	}
	if c.Expires > 0 {
		add.Expires = now.Add(c.Expires).UTC().Format(time.RFC3339)
	}
	var problems []error
	admin.Config{Tokens: []admin.Token{add}}.Validate(func(path, problem string) {
		problems = append(problems, fmt.Errorf("token new: %s: %s", strings.TrimPrefix(path, "tokens[0]."), problem))
	})
	if len(problems) > 0 {
		return codedError{errors.Join(problems...), exitUsage}
	}
	var lines strings.Builder
	fmt.Fprintf(&lines, "    - name: %q\n      sha256: %s\n      scopes: [%s]\n", add.Name, hash, quoteList(add.Scopes))
	if len(add.Hosts) > 0 {
		fmt.Fprintf(&lines, "      hosts: [%s]\n", quoteList(add.Hosts))
	}
	if add.Expires != "" {
		fmt.Fprintf(&lines, "      expires: %q\n", add.Expires)
	}
	_, err := fmt.Fprintf(stdout, "token: %s\n\nFor edge.yaml, or a file that it includes:\n\nadmin:\n  tokens:\n%s\nUse it with --token, or in EDGE_TOKEN.\n", token, &lines)
	return err
}

// quoteList quotes the items and joins them with commas, for a YAML flow sequence.
func quoteList(items []string) string {
	all := make([]string, len(items))
	for i, item := range items {
		all[i] = fmt.Sprintf("%q", item)
	}
	return strings.Join(all, ", ")
}

// tokenListCmd shows the tokens of a node.
type tokenListCmd struct {
	nodeFlags `embed:""`
	JSON      bool `name:"json" help:"Print the response as JSON."`
}

// Help implements kong.HelpProvider.
func (c *tokenListCmd) Help() string {
	return `Shows each token's scopes, status and last use since the node started. Requires the config scope, which the token in the data directory has.

Examples:

  edge token list
  EDGE_TOKEN=... edge token list --admin 10.0.0.7:8081 --json`
}

// Run prints the tokens.
func (c *tokenListCmd) Run() error { return c.run(os.Stdout) }

func (c *tokenListCmd) run(stdout io.Writer) error {
	var list admin.TokenList
	if err := c.callOrPrint(http.MethodGet, "/v1/tokens", &list, c.JSON, stdout); err != nil {
		return fmt.Errorf("token list: %w", err)
	}
	if c.JSON {
		return nil
	}
	w := newColumns(stdout)
	fmt.Fprintln(w, "NAME\tSTATE\tSCOPES\tHOSTS\tEXPIRES\tLAST USED\tFROM")
	for _, t := range list.Tokens {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", t.Name, t.State, strings.Join(t.Scopes, " "),
			cmp.Or(strings.Join(t.Hosts, " "), "all"), formatTime(t.Expires, "never"), formatTime(t.LastUsed, "-"), t.Source)
	}
	return w.Flush()
}

func formatTime(at *time.Time, fallback string) string {
	if at == nil {
		return fallback
	}
	return at.Local().Format(time.DateTime)
}

// tokenRevokeCmd revokes a token on all nodes.
type tokenRevokeCmd struct {
	Name      string `arg:"" help:"Name of the token."`
	nodeFlags `embed:""`
}

// Help implements kong.HelpProvider.
func (c *tokenRevokeCmd) Help() string {
	return `All nodes reject the token, even if it stays in edge.yaml. Offline nodes learn of the revocation when they return. A new token may reuse the name. If you revoke the last token, add another to edge.yaml; if none is configured, delete admin.token from the data directory and restart.

Examples:

  edge token revoke cms
  EDGE_TOKEN=... edge token revoke cms --admin 10.0.0.7:8081`
}

// Run revokes the token.
func (c *tokenRevokeCmd) Run() error { return c.run(os.Stdout) }

func (c *tokenRevokeCmd) run(stdout io.Writer) error {
	var t admin.TokenStatus
	if err := c.call(http.MethodDelete, "/v1/tokens/"+url.PathEscape(c.Name), &t); err != nil {
		return fmt.Errorf("token revoke: %w", err)
	}
	_, err := fmt.Fprintf(stdout, "%s is revoked\n", t.Name)
	return err
}
