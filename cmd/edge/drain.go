package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
)

// drainCmd sends the clients of a node elsewhere.
type drainCmd struct {
	nodeFlags `embed:""`
}

// Help is shown below the flags.
func (c *drainCmd) Help() string {
	return `The node reports not ready immediately. After server.limits.drain_delay it closes connections gracefully; requests in flight finish. It still serves new clients, and stays drained until edge undrain or a restart.

Examples:

  edge drain
  edge drain --data /var/lib/edge`
}

// Run drains.
func (c *drainCmd) Run() error { return c.run(os.Stdout) }

func (c *drainCmd) run(stdout io.Writer) error {
	return c.postAction(stdout, "drain", "draining: the node reports not ready and closes connections gracefully")
}

// undrainCmd takes a drain back.
type undrainCmd struct {
	nodeFlags `embed:""`
}

// Help is shown below the flags.
func (c *undrainCmd) Help() string {
	return `The node reports ready again. Connections that are already closing still close.

Examples:

  edge undrain
  edge undrain --data /var/lib/edge`
}

// Run undrains.
func (c *undrainCmd) Run() error { return c.run(os.Stdout) }

func (c *undrainCmd) run(stdout io.Writer) error {
	return c.postAction(stdout, "undrain", "the node accepts traffic again")
}

// steer asks for a change of the node's part in traffic.
func (f nodeFlags) postAction(stdout io.Writer, action, message string) error {
	var result struct{ Warnings []string }
	if err := f.call(http.MethodPost, "/v1/"+action, &result); err != nil {
		return fmt.Errorf("%s: %w", action, err)
	}
	for _, warning := range result.Warnings {
		message += "\nwarning: " + warning
	}
	_, err := fmt.Fprintln(stdout, message)
	return err
}
