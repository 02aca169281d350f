package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"edgecdn/config"
	"edgecdn/internal/handover"
	"edgecdn/node"
)

// serveCmd runs a node.
type serveCmd struct {
	Config     string `placeholder:"FILE" help:"Configuration file. Default: edge.yaml, if it exists and --origin is not given."`
	Origin     string `placeholder:"URL" help:"Without a file: serve every host from this origin, or from a directory such as ./public."`
	OriginHost string `placeholder:"HOST" help:"With --origin: Host header for the origin, or client to forward the client's. Default: the URL's host."`
	HTTP       string `name:"http" placeholder:"HOST:PORT" help:"With --origin: listen address for plain HTTP/1.1, or off. Default: EDGE_SERVE_HTTP, or 127.0.0.1:8080."`
	HTTPS      string `name:"https" placeholder:"HOST:PORT" help:"With --origin: listen address for HTTPS (HTTP/1.1, 2 and 3), or off. Default: EDGE_SERVE_HTTPS, or 127.0.0.1:8443."`
	Admin      string `placeholder:"HOST:PORT" help:"With --origin: listen address for the dashboard and admin API, or off. Default 127.0.0.1:8081."`
	Data       string `placeholder:"DIR" help:"With --origin: keep the cache, the admin token and a development certificate here. Default ./data."`
}

// Help implements kong.HelpProvider.
func (c *serveCmd) Help() string {
	return `Logs go to standard error and the access log to standard output. SIGTERM or SIGINT lets requests in flight finish; a second signal aborts them. SIGHUP reloads the configuration. SIGUSR2 restarts the node, like edge restart.

Examples:

  edge serve --origin http://127.0.0.1:9000
  edge serve --origin ./public
  edge serve --origin https://www.example.com --http 127.0.0.1:8000 --https off
  edge serve --config edge.yaml`
}

// Run serves until SIGTERM or SIGINT.
func (c *serveCmd) Run() (err error) {
	predecessor := handover.Inherit()
	defer func() { predecessor.Fail(err) }()
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	// The first signal starts a drain and restores the default handlers, so a second signal kills the
	// process at once. That is safe, because the data on disk survives a crash.
	signals, restore := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer restore()
	ctx, drain := context.WithCancel(context.Background())
	defer drain()
	defer context.AfterFunc(signals, func() { restore(); drain() })()

	cfg, err := c.load()
	if err != nil {
		return err
	}
	return node.Run(ctx, node.Config{Config: cfg, File: c.Config, Version: version, Hangups: hangups, Predecessor: predecessor})
}

// load returns the configuration from the file, or builds one from the flags.
func (c *serveCmd) load() (*config.Config, error) {
	usage := func(text string) error { return codedError{errors.New("serve: " + text), exitUsage} }
	if _, err := os.Stat("edge.yaml"); err == nil && c.Config == "" && c.Origin == "" {
		c.Config = "edge.yaml"
	}
	switch {
	case c.Config == "" && c.Origin == "":
		return nil, usage(`nothing to serve: pass an origin or a configuration file:

  edge serve --origin http://127.0.0.1:9000
  edge serve --config edge.yaml
`)
	case c.Config == "":
		// The container image sets these variables. Unlike the flags, they are ignored if there is a
		// configuration file, instead of causing an error.
		http, https := cmp.Or(c.HTTP, os.Getenv("EDGE_SERVE_HTTP")), cmp.Or(c.HTTPS, os.Getenv("EDGE_SERVE_HTTPS"))
		cfg, err := config.FromFlags(c.Origin, c.OriginHost, http, https, c.Admin, c.Data)
		return cfg, configError(err)
	case c.Origin != "":
		return nil, usage("--origin cannot be combined with --config: define origins in the file")
	case c.OriginHost != "":
		return nil, usage("--origin-host requires --origin: in a configuration file, set origins.NAME.host")
	case c.HTTP != "" || c.HTTPS != "" || c.Admin != "":
		return nil, usage("listen addresses cannot be combined with --config: set server.http, server.https and admin.listen in the file")
	}
	cfg, err := config.Load(c.Config)
	if err != nil {
		return nil, configError(err)
	}
	if c.Data != "" && filepath.Clean(c.Data) != filepath.Clean(cfg.Data) {
		return nil, usage(fmt.Sprintf("the data directory must be set in the file: %s has data: %s, but --data is %s", c.Config, cfg.Data, c.Data))
	}
	return cfg, nil
}

// configError wraps a configuration error with the exit code exitConfig. It returns nil for nil.
func configError(err error) error {
	if err == nil {
		return nil
	}
	if problems, ok := errors.AsType[*config.Error](err); ok {
		err = fmt.Errorf("invalid configuration:\n%w", problems)
	}
	return codedError{err, exitConfig}
}
