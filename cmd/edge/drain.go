package main

import (
	"fmt"
	"io"
	"os"
)

// drainCmd marks a node not ready and makes it close its connections gracefully.
type drainCmd struct {
	nodeFlags `embed:""`
}

// Help implements kong.HelpProvider.
func (c *drainCmd) Help() string {
	return `The node reports not ready immediately. After server.limits.drain_delay it closes connections gracefully; requests in flight finish. It still serves new clients, and stays drained until edge undrain, or until you stop and start it. edge restart keeps the drain.

Examples:

  edge drain
  edge drain --data /var/lib/edge`
}

// Run starts the drain.
func (c *drainCmd) Run() error { return c.run(os.Stdout) }

func (c *drainCmd) run(stdout io.Writer) error {
	return c.postAction(stdout, "drain", "draining: the node reports not ready and closes connections gracefully")
}

// undrainCmd returns a drained node to service.
type undrainCmd struct {
	nodeFlags `embed:""`
}

// Help implements kong.HelpProvider.
func (c *undrainCmd) Help() string {
	return `The node reports ready again. Connections that are already closing still close.

Examples:

  edge undrain
  edge undrain --data /var/lib/edge`
}

// Run ends the drain.
func (c *undrainCmd) Run() error { return c.run(os.Stdout) }

func (c *undrainCmd) run(stdout io.Writer) error {
	return c.postAction(stdout, "undrain", "the node accepts traffic again")
}

// postAction sends POST /v1/ACTION, then prints message and any warnings from the node.
func (f *nodeFlags) postAction(stdout io.Writer, action, message string) error {
	var result struct{ Warnings []string }
	if err := f.changeNode("/v1/"+action, &result); err != nil {
		return fmt.Errorf("%s: %w", action, err)
	}
	for _, warning := range result.Warnings {
		message += "\nwarning: " + warning
	}
	_, err := fmt.Fprintln(stdout, message)
	return err
}
