package main

import (
	"io"
	"os"
)

// releaseFenceCmd lifts a node's fence, so that it uses its cache again.
type releaseFenceCmd struct {
	nodeFlags `embed:""`
}

// Help implements kong.HelpProvider.
func (c *releaseFenceCmd) Help() string {
	return `A node that starts, reconnects or misses purges is fenced: it ignores its old cache until it has caught up with its peers (edge status shows why). This command lifts the fence. If the node knows that it missed purges, it purges its entire cache. Otherwise it uses its cache again, which may include content that was purged elsewhere. A node that was declared gone refuses: it needs edge nodes in.

Examples:

  edge nodes release
  edge nodes release --data /var/lib/edge`
}

// Run lifts the fence.
func (c *releaseFenceCmd) Run() error { return c.run(os.Stdout) }

func (c *releaseFenceCmd) run(stdout io.Writer) error {
	return c.postAction(stdout, "release", "released: the node uses its cache again")
}
