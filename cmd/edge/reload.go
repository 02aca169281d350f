package main

import (
	"fmt"
	"io"
	"os"
	"strings"

	"edgecdn/admin"
	"edgecdn/admin/view"
)

// reloadCmd makes a node reload its configuration.
type reloadCmd struct {
	nodeFlags `embed:""`
}

// Help implements kong.HelpProvider.
func (c *reloadCmd) Help() string {
	return `Returns when the new configuration is active. If it is invalid, all errors are reported and the old configuration stays active. Warnings about likely mistakes go to standard error and do not change the exit code. Connections stay open. A node also reloads on SIGHUP and when the file changes. Stored responses keep some settings, such as their origin and TTL. If one of those has changed, also in a reload that the node has done by itself in the last minute, it prints the edge purge --host command to run after the last node.

Examples:

  edge reload
  edge reload --data /var/lib/edge`
}

// Run requests the reload and prints the result.
func (c *reloadCmd) Run() error { return c.run(os.Stdout, os.Stderr) }

func (c *reloadCmd) run(stdout, stderr io.Writer) error {
	var st admin.ConfigStatus
	if err := c.changeNode("/v1/reload", &st); err != nil {
		return fmt.Errorf("reload: %w", err)
	}
	for _, warning := range st.Warnings {
		fmt.Fprintln(stderr, "warning:", view.Printable(warning))
	}
	lines := append([]string{st.File + " is active"}, st.PurgeAdvice...)
	_, err := fmt.Fprintln(stdout, strings.Join(lines, "\n"))
	return err
}
