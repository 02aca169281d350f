// Command edge runs a CDN node and provides the tools to operate it. cli.go lists the commands, and
// each command has its own file. Package node implements the node itself.
package main

import (
	"cmp"
	"os"
	"runtime/debug"
)

// version is set by the linker, or by main.
var version = ""

func main() {
	version = cmp.Or(version, buildVersion(debug.ReadBuildInfo()), "dev")
	os.Exit(run(os.Args[1:]))
}
