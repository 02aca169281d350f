package node

// dns.go runs the DNS responder, as part of `edge serve` or alone with `edge dns`.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"syscall"

	"edgecdn/admin"
	"edgecdn/config"
	"edgecdn/dnsgeo"
	"edgecdn/internal/sitefile"
)

// runDNSOnly serves DNS until ctx ends or a new process takes over.
func (n *node) runDNSOnly(ctx context.Context, _ *config.Config, hangups <-chan os.Signal) error {
	commands := n.beginServing(hangups)
	n.log.Info("answering", "version", n.version, "dns", n.dns.Addresses(), "admin", n.admin.Addr())
	return n.handleRestarts(ctx, commands)
}

// dnsConfig returns the dns section of cfg with the cluster's secrets added, so that all responders of
// a cluster accept each other's DNS cookies.
func dnsConfig(cfg *config.Config, tolerance sitefile.Tolerance) dnsgeo.Config {
	c := *cfg.DNS
	c.Tolerance = tolerance
	for _, secret := range cfg.Cluster.Secrets {
		c.Secrets = append(c.Secrets, []byte(secret))
	}
	if c.Cookies.SecretFile == "" && !c.Cookies.Off {
		c.Cookies.SecretFile = cfg.Cluster.SecretFile
	}
	return c
}

// CheckDNS loads the files named in the dns section, as a starting node does. It returns warnings for
// settings that are valid but probably mistakes, and an error if the node would fail to start. A
// missing file is only a warning, because the configuration may be meant for another machine.
func CheckDNS(cfg *config.Config) (warnings []string, err error) {
	if cfg.DNS == nil || len(cfg.DNS.Listen) == 0 {
		return nil, nil
	}
	responder, err := dnsgeo.New(dnsConfig(cfg, sitefile.Fault.IsUnreadable), slog.New(slog.DiscardHandler))
	if errors.Is(err, fs.ErrNotExist) {
		return []string{err.Error()}, nil
	}
	if err != nil {
		return nil, err
	}
	for f := range responder.FileFaults() {
		sites := firstSites(cfg.SiteFiles()[f.Path])
		warning := fmt.Sprintf("%v: a node that starts without this file cannot serve %s", f.Err, sites)
		warnings = append(warnings, warning)
	}
	warnings = append(warnings, responder.Warnings()...)
	steers := slices.ContainsFunc(cfg.DNS.Zones, func(z dnsgeo.Zone) bool { return len(z.Dynamic) > 0 })
	if private := privateAddressWarning(&cfg.Cluster, cfg.Node, configuredAddresses(cfg)); steers && private != "" {
		warnings = append(warnings, private)
	}
	return warnings, nil
}

// bindDNS creates the responder and opens its sockets, if DNS is configured.
func (n *node) bindDNS(cfg *config.Config) error {
	if cfg.DNS == nil || len(cfg.DNS.Listen) == 0 {
		return nil
	}
	dns := dnsConfig(cfg, n.routes.siteFiles.allows)
	dns.Nodes, dns.Check, dns.Sockets = n.membersAsDNSNodes, checkNode, &n.restarts.sockets
	responder, err := dnsgeo.New(dns, n.log)
	if err != nil {
		return err
	}
	if err := responder.Listen(); err != nil {
		if errors.Is(err, syscall.EADDRINUSE) {
			return errors.Join(err, errors.New("dns: the address is in use, often by a local resolver on port 53: stop that program, or list specific addresses under dns.listen"))
		}
		return err
	}
	n.dns = responder
	return nil
}

// applyDNS passes a new configuration to the responder. Adding or removing the responder requires a
// restart, as does changing its listeners.
func (n *node) applyDNS(next *config.Config) error {
	if n.dns == nil || next.DNS == nil {
		return nil
	}
	return n.dns.Apply(dnsConfig(next, n.routes.siteFiles.allows))
}

// runDNS answers queries until ctx ends or the node goes out of service.
func (n *node) runDNS(ctx context.Context) error {
	if n.dns == nil {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(n.state.inServiceCtx, func() {
		if n.state.outOfServiceReason.Load() != nil {
			stop()
		}
	})()
	n.waitForPeers(ctx)
	n.tellPredecessorToDrain()
	return n.dns.Run(ctx)
}

// checkServesDNS returns the reason why the responder cannot be queried, or nil.
func (n *node) checkServesDNS() error {
	switch {
	case n.state.currentPhase() == phaseStarting:
		return admin.ErrStarting
	case n.dns == nil:
		return errors.New("this node does not serve DNS: configure dns.listen and dns.zones")
	}
	return nil
}

// locate returns how this node's responder would answer a client's query for name.
func (n *node) locate(client, name string) (any, error) {
	if err := n.checkServesDNS(); err != nil {
		return nil, err
	}
	return n.dns.Locate(client, name)
}

// popsByCountry returns the PoP that serves each country, and each PoP's answer count across the
// cluster's name servers.
func (n *node) popsByCountry(ctx context.Context, name string) (any, error) {
	if err := n.checkServesDNS(); err != nil {
		return nil, err
	}
	w, err := n.dns.World(name)
	if err != nil {
		return nil, err
	}
	if v := n.viewForAdmin(); v != nil {
		answers := v.DNSAnswers(ctx)
		for i := range w.Sites {
			w.Sites[i].Answers = answers[w.Sites[i].Name]
		}
	}
	return w, nil
}

// dnsAnswerCounts returns, for each PoP, how many of this node's DNS answers listed it first.
func (n *node) dnsAnswerCounts() map[string]uint64 {
	answers := make(map[string]uint64)
	if n.checkServesDNS() == nil {
		for _, site := range n.dns.Stats().Sites() {
			answers[site.Name] = site.Answers.Load()
		}
	}
	return answers
}

// dnsAddresses returns the responder's listen addresses, sorted and without duplicates.
func (n *node) dnsAddresses() []string {
	if n.dns == nil {
		return nil
	}
	all := n.dns.Addresses()
	slices.SortFunc(all, strings.Compare)
	return slices.Compact(all)
}

// txtRecordsForAdmin implements admin.Sources.TXTRecords.
func (n *node) txtRecordsForAdmin() admin.TXTStore {
	if n.state.currentPhase() == phaseStarting || n.dns == nil && n.cluster == nil {
		return nil
	}
	return &n.txtRecords
}
