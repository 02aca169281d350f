package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/alecthomas/kong"
)

// cli is every command, in the order that help shows them.
type cli struct {
	Serve       serveCmd       `cmd:"" help:"Run a node."`
	Init        initCmd        `cmd:"" help:"Write the files that a new installation begins with."`
	Check       checkCmd       `cmd:"" help:"Validate a configuration and print what it comes to."`
	Status      statusCmd      `cmd:"" help:"Show how a node is doing."`
	Top         topCmd         `cmd:"" help:"Show the traffic of all nodes live, and the URLs that cost the origins most."`
	Logs        logsCmd        `cmd:"" help:"Show or follow the requests of all nodes."`
	Explain     explainCmd     `cmd:"" help:"Tell whether a URL is cached on each node, and why."`
	Origins     originsCmd     `cmd:"" help:"Show origins, their endpoints, what probes say, and breakers."`
	Streams     streamsCmd     `cmd:"" help:"Show TCP and UDP streams, their sessions and endpoints."`
	Certs       certsCmd       `cmd:"" help:"Show the certificates of all nodes, or renew them."`
	Reload      reloadCmd      `cmd:"" help:"Have a node read its configuration again."`
	Drain       drainCmd       `cmd:"" help:"Have a node send its clients elsewhere."`
	Undrain     undrainCmd     `cmd:"" help:"Have a drained node take clients again."`
	Nodes       nodesCmd       `cmd:"" help:"Show the nodes of the cluster, take some out of DNS, or declare them gone."`
	Purge       purgeCmd       `cmd:"" help:"Have a node forget what is stored."`
	Preload     preloadCmd     `cmd:"" help:"Fetch URLs, a sitemap or a playlist into the caches."`
	Publish     publishCmd     `cmd:"" help:"Put a static site on all nodes, or roll it back."`
	Healthcheck healthcheckCmd `cmd:"" help:"Succeed where a node is well, for whoever restarts it."`
	DNS         dnsCmd         `cmd:"" name:"dns" help:"Answer DNS for zones, with the nodes nearest to each client."`
	Locate      locateCmd      `cmd:"" help:"Tell which nodes a client is given by DNS, and why."`
	Get         getCmd         `cmd:"" help:"Fetch a URL and explain what the caches on the way did."`
	Store       storeCmd       `cmd:"" help:"Look into the disk tier of a stopped node."`
	Token       tokenCmd       `cmd:"" help:"Make, list and revoke tokens of the admin listener."`
	Trust       trustCmd       `cmd:"" help:"Say how to trust the development certificate of a node."`
	Completion  completionCmd  `cmd:"" help:"Print what makes a shell complete commands and flags."`
	Manual      manualCmd      `cmd:"" hidden:"" help:"Print the manual page, edge(1)."`
	Complete    completeCmd    `cmd:"" hidden:"" help:"Print what may follow COMP_LINE, for shells."`
	Version     versionCmd     `cmd:"" help:"Print the version."`
}

// Exit codes, documented in the help of edge.
const (
	exitFailed = 1
	exitUsage  = 2
	exitConfig = 3
)

const description = `Serves static assets from a cache near those who want them.

Try it:

  edge serve --origin http://127.0.0.1:9000
  edge get --repeat 2 http://127.0.0.1:8080/
  edge status

Exit codes: 0 done, 1 failed, 2 wrong usage, 3 the configuration is refused.`

// run parses the arguments, runs the command that they name and returns the exit code.
func run(args []string) int {
	parser := kong.Must(&cli{}, kong.Name("edge"), kong.Description(description),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true, NoAppDescFormat: true}))
	if len(args) == 0 {
		args = []string{"--help"}
	}
	ctx, err := parser.Parse(protectTXTValues(joinToken(args)))
	if err != nil {
		complain(fmt.Sprintf("%v\nSee edge --help, or edge COMMAND --help.", err))
		return exitUsage
	}
	err = ctx.Run()
	if err == nil {
		return 0
	}
	complain(err.Error())
	if coded, ok := errors.AsType[codedError](err); ok {
		return coded.code
	}
	return exitFailed
}

// joinToken writes --token TOKEN as --token=TOKEN, since a token may begin with a dash.
func joinToken(args []string) []string {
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

// complain prints what went wrong. Whoever does not read it does not keep edge from ending.
func complain(text string) {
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

// codedError is an error that ends the program with a code of its own.
type codedError struct {
	error
	code int
}

func (e codedError) Unwrap() error { return e.error }
