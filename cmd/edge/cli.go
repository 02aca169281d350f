package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/alecthomas/kong"
)

// cli lists the commands in the order in which the help shows them.
type cli struct {
	Serve       serveCmd       `cmd:"" group:"run" help:"Run a node."`
	Init        initCmd        `cmd:"" group:"run" help:"Create a configuration and an admin token."`
	Check       checkCmd       `cmd:"" group:"run" help:"Validate a configuration and print it with its defaults."`
	Reload      reloadCmd      `cmd:"" group:"run" help:"Reload a node's configuration."`
	Restart     restartCmd     `cmd:"" group:"run" help:"Restart a node without failing requests."`
	Drain       drainCmd       `cmd:"" group:"run" help:"Mark a node not ready and close connections gracefully."`
	Undrain     undrainCmd     `cmd:"" group:"run" help:"Return a drained node to service."`
	Healthcheck healthcheckCmd `cmd:"" group:"run" help:"Exit with 0 if the node is alive (liveness probe)."`

	Status  statusCmd  `cmd:"" group:"inspect" help:"Show problems and the state of a node."`
	Top     topCmd     `cmd:"" group:"inspect" help:"Show live or past traffic, and the top URLs and clients."`
	Logs    logsCmd    `cmd:"" group:"inspect" help:"Show or follow the requests of all nodes."`
	Usage   usageCmd   `cmd:"" group:"inspect" help:"Show a month's requests and bytes by host and node."`
	Explain explainCmd `cmd:"" group:"inspect" help:"Show whether a URL is cached on each node, and why."`
	Get     getCmd     `cmd:"" group:"inspect" help:"Fetch a URL and explain its cache headers."`
	Probe   probeCmd   `cmd:"" group:"inspect" help:"Fetch a URL through a node, bypassing the cache."`
	Origins originsCmd `cmd:"" group:"inspect" help:"Show origins, health checks and circuit breakers."`
	Streams streamsCmd `cmd:"" group:"inspect" help:"Show TCP and UDP streams, their sessions and endpoints."`
	Store   storeCmd   `cmd:"" group:"inspect" help:"Inspect a stopped node's disk cache."`

	Purge   purgeCmd   `cmd:"" group:"content" help:"Purge cached content on all nodes."`
	Preload preloadCmd `cmd:"" group:"content" help:"Fetch URLs, a sitemap or a playlist into the caches."`
	Publish publishCmd `cmd:"" group:"content" help:"Publish a static site to all nodes, or roll it back."`

	Block       blockCmd       `cmd:"" group:"incident" help:"Block an address or a user agent for a while."`
	Maintenance maintenanceCmd `cmd:"" group:"incident" help:"Respond with 503 for a host for a while."`
	Bypass      bypassCmd      `cmd:"" group:"incident" help:"Bypass the cache of a host for a while."`
	Notify      notifyCmd      `cmd:"" group:"incident" help:"Send a test message to the webhook."`

	Nodes  nodesCmd  `cmd:"" group:"cluster" help:"Show the nodes of the cluster, take some out of DNS, or declare them gone."`
	DNS    dnsCmd    `cmd:"" group:"cluster" name:"dns" help:"Run GeoDNS and manage its keys and TXT records."`
	Locate locateCmd `cmd:"" group:"cluster" help:"Show which nodes DNS returns for a client, and why."`

	Certs certsCmd `cmd:"" group:"security" help:"Show the certificates of all nodes, or renew them."`
	Trust trustCmd `cmd:"" group:"security" help:"Show how to trust a node's development CA."`
	Token tokenCmd `cmd:"" group:"security" help:"Create, list and revoke admin tokens."`
	Sign  signCmd  `cmd:"" group:"security" help:"Print a signed link to a file or a folder."`

	Completion completionCmd `cmd:"" group:"other" help:"Print a shell completion script."`
	Manual     manualCmd     `cmd:"" group:"other" hidden:"" help:"Print the manual page, edge(1)."`
	Complete   completeCmd   `cmd:"" group:"other" hidden:"" help:"Print completions for COMP_LINE, for shells."`
	Version    versionCmd    `cmd:"" group:"other" help:"Print the version."`
}

// commandGroups holds the headings of the help. Scripts find the list by "Commands:".
var commandGroups = kong.Groups{
	"run":      "Commands: run a node",
	"inspect":  "Commands: inspect",
	"content":  "Commands: manage content",
	"incident": "Commands: incidents",
	"cluster":  "Commands: cluster and DNS",
	"security": "Commands: certificates and tokens",
	"other":    "Commands: other",
}

// Exit codes, documented in the help of edge.
const (
	exitFailed = 1
	exitUsage  = 2
	exitConfig = 3
)

const description = `A self-hosted CDN: HTTP cache, load balancer and GeoDNS in one program.

Try it:

  edge serve --origin http://127.0.0.1:9000
  edge get --repeat 2 http://127.0.0.1:8080/
  edge status

The manual begins at docs/README.md, in the source or in /usr/share/doc/edge.

Exit codes: 0 success, 1 failure, 2 usage error, 3 invalid configuration.`

// run parses the arguments, runs the selected command and returns the exit code.
func run(args []string) int {
	parser := kong.Must(&cli{}, kong.Name("edge"), kong.Description(description), commandGroups,
		kong.ConfigureHelp(kong.HelpOptions{Compact: true, NoAppDescFormat: true}))
	switch {
	case len(args) == 0:
		args = []string{"--help"}
	case args[0] == "help":
		args = append(slices.Clone(args[1:]), "--help")
	case args[0] == "--version":
		args = []string{"version"}
	}
	ctx, err := parser.Parse(insertDashesBeforeTXTValues(joinTokenFlag(args)))
	if err != nil {
		if mentionsPullZone(args) {
			err = withPullZoneExample(err)
		}
		printError(fmt.Sprintf("%v\nSee edge --help, or edge COMMAND --help.", err))
		return exitUsage
	}
	err = ctx.Run()
	if err == nil {
		return 0
	}
	printError(err.Error())
	if coded, ok := errors.AsType[codedError](err); ok {
		return coded.code
	}
	return exitFailed
}

// joinTokenFlag rewrites --token TOKEN as --token=TOKEN, since a token may begin with a dash.
func joinTokenFlag(args []string) []string {
	for i, arg := range args {
		if arg == "--" {
			break
		}
		if arg == "--token" && i+1 < len(args) {
			return slices.Concat(args[:i], []string{"--token=" + args[i+1]}, args[i+2:])
		}
	}
	return args
}

// printError writes a message to standard error. It waits at most a second, so that a full pipe cannot
// keep edge from exiting.
func printError(text string) {
	printed := make(chan struct{})
	go func() {
		defer close(printed)
		fmt.Fprintf(os.Stderr, "edge: %s\n", text)
	}()
	select {
	case <-printed:
	case <-time.After(time.Second):
	}
}

// codedError is an error with a specific exit code.
type codedError struct {
	error
	code int
}

func (e codedError) Unwrap() error { return e.error }
