package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"edgecdn/config"
	"edgecdn/internal/handover"
	"edgecdn/node"
)

// dnsCmd groups the DNS commands.
type dnsCmd struct {
	Serve dnsServeCmd `cmd:"" default:"withargs" help:"Run a standalone DNS server."`
	Key   dnsKeyCmd   `cmd:"" help:"Create and rotate DNSSEC keys."`
	TXT   dnsTXTCmd   `cmd:"" name:"txt" help:"Create and delete temporary TXT records."`
}

// dnsServeCmd runs a DNS server without a cache.
type dnsServeCmd struct {
	Config string `required:"" placeholder:"FILE" help:"Configuration file with a dns section (edge.yaml)."`
}

// Help implements kong.HelpProvider.
func (c *dnsServeCmd) Help() string {
	return `Uses only the dns, admin, log, node and data sections. Clients are directed to the nodes in dns.nodes, which are health-checked.

The configuration and zones are reloaded on SIGHUP and when the file changes.

Example:

  edge dns --config edge.yaml`
}

// Run serves DNS until SIGTERM or SIGINT.
func (c *dnsServeCmd) Run() (err error) {
	predecessor := handover.Inherit()
	defer func() { predecessor.Fail(err) }()
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	ctx, restore := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer restore()
	cfg, err := config.LoadDNS(c.Config)
	if err != nil {
		return configError(err)
	}
	return node.Run(ctx, node.Config{Config: cfg, File: c.Config, Version: version, DNSOnly: true, Hangups: hangups, Predecessor: predecessor})
}
