package main

import (
	"fmt"
	"io"
	"os"

	"edgecdn/config"
	"edgecdn/node"
)

// checkCmd validates a configuration.
type checkCmd struct {
	Config string `default:"edge.yaml" placeholder:"FILE" help:"Configuration to validate. Default edge.yaml."`
	Schema bool   `help:"Print the JSON schema of edge.yaml instead, for editors."`
}

// Help is shown below the flags.
func (c *checkCmd) Help() string {
	return `Prints the effective configuration, with defaults filled in, variables and files expanded, and secrets masked. All errors are reported with file and line, and the exit code is 3. Warnings about likely mistakes go to standard error and do not change the exit code.

A DNS-only file is validated for edge dns serve. Existing zone and location files are read. Listen addresses and certificates are checked only at startup.

Examples:

  edge check --config edge.yaml
  edge check --schema > edge.schema.json`
}

// Run validates.
func (c *checkCmd) Run() error { return c.run(os.Stdout, os.Stderr) }

func (c *checkCmd) run(stdout, stderr io.Writer) error {
	if c.Schema {
		_, err := stdout.Write(config.Schema())
		return err
	}
	cfg, err := config.LoadAny(c.Config)
	if err != nil {
		return refused(err)
	}
	doubts, err := node.CheckDNS(cfg)
	for _, w := range cfg.Warnings() {
		fmt.Fprintln(stderr, "warning:", w)
	}
	for _, doubt := range doubts {
		fmt.Fprintln(stderr, "warning: dns:", doubt)
	}
	if err != nil {
		return codedError{err, exitConfig}
	}
	effective, err := cfg.Effective()
	if err != nil {
		return err
	}
	_, err = stdout.Write(effective)
	return err
}
