package main

import (
	"fmt"
	"io"
	"net/http"
	"os"

	"edgecdn/admin"
)

// reloadCmd makes a node reload its configuration.
type reloadCmd struct {
	nodeFlags `embed:""`
}

// Help implements kong.HelpProvider.
func (c *reloadCmd) Help() string {
	return `Returns when the new configuration is active. If it is invalid, all errors are reported and the old configuration stays active. Connections stay open. A node also reloads on SIGHUP and when the file changes. The cache is kept: after correcting an origin or a TTL, run edge purge --host HOST.

Examples:

  edge reload
  edge reload --data /var/lib/edge`
}

// Run requests the reload and prints the result.
func (c *reloadCmd) Run() error { return c.run(os.Stdout) }

func (c *reloadCmd) run(stdout io.Writer) error {
	var st admin.ConfigStatus
	if err := c.call(http.MethodPost, "/v1/reload", &st); err != nil {
		return fmt.Errorf("reload: %w", err)
	}
	_, err := fmt.Fprintf(stdout, "%s is active\n", st.File)
	return err
}
