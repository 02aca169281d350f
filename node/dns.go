package node

// DNS: one listener more of `edge serve`, or all that runs with `edge dns`.

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"syscall"

	"edgecdn/admin"
	"edgecdn/config"
	"edgecdn/dnsgeo"
)

// runDNSOnly serves DNS until ctx ends or a new process takes over.
func (n *node) runDNSOnly(ctx context.Context, _ *config.Config, hangups <-chan os.Signal) error {
	commands := n.beginServing(hangups)
	n.log.Info("answering", "version", n.version, "dns", n.dns.Addresses(), "admin", n.admin.Addr())
	return n.handleRestarts(ctx, commands)
}

// dnsConfig is the section dns, with the cluster's secrets for cookies that all its
// responders know.
func dnsConfig(cfg *config.Config) dnsgeo.Config {
	c := *cfg.DNS
	for _, secret := range cfg.Cluster.Secrets {
		c.Secrets = append(c.Secrets, []byte(secret))
	}
	if c.Cookies.SecretFile == "" && !c.Cookies.Off {
		c.Cookies.SecretFile = cfg.Cluster.SecretFile
	}
	return c
}

// CheckDNS reads the files that the section dns names, as a start does. It returns what is
// taken as it is written and hardly meant so, and an error where a start would fail; files
// that are missing may be on another machine.
func CheckDNS(cfg *config.Config) (warnings []string, err error) {
	if cfg.DNS == nil || len(cfg.DNS.Listen) == 0 {
		return nil, nil
	}
	responder, err := dnsgeo.New(dnsConfig(cfg), slog.New(slog.DiscardHandler))
	if errors.Is(err, fs.ErrNotExist) {
		return []string{err.Error()}, nil
	}
	if err != nil {
		return nil, err
	}
	warnings = responder.Warnings()
	steers := slices.ContainsFunc(cfg.DNS.Zones, func(z dnsgeo.Zone) bool { return len(z.Dynamic) > 0 })
	if private := privateAddressWarning(&cfg.Cluster, cfg.Node, configuredAddresses(cfg)); steers && private != "" {
		warnings = append(warnings, private)
	}
	return warnings, nil
}

// openDNS makes the responder and opens its sockets, where there is one.
func (n *node) openDNS(cfg *config.Config) error {
	n.openTXTRecords()
	if cfg.DNS == nil || len(cfg.DNS.Listen) == 0 {
		return nil
	}
	dns := dnsConfig(cfg)
	dns.Nodes, dns.Check, dns.Sockets = n.members, checkNode, &n.restarts.sockets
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

// applyDNS hands a changed configuration on. A responder comes and goes with a
// restart only, since its listeners do.
func (n *node) applyDNS(next *config.Config) error {
	if n.dns == nil || next.DNS == nil {
		return nil
	}
	return n.dns.Apply(dnsConfig(next))
}

// runDNS answers until ctx ends, or the node stands aside.
func (n *node) runDNS(ctx context.Context) error {
	if n.dns == nil {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(n.state.inService, func() {
		if n.state.outOfServiceReason.Load() != nil {
			stop()
		}
	})()
	n.waitForPeers(ctx)
	n.dismissPredecessor()
	return n.dns.Run(ctx)
}

// checkServesDNS returns the reason why the responder cannot be queried, or nil.
func (n *node) checkServesDNS() error {
	switch {
	case n.state.current() == starting:
		return admin.ErrStarting
	case n.dns == nil:
		return errors.New("this node does not serve DNS: configure dns.listen and dns.zones")
	}
	return nil
}

// locate asks the responder of this node.
func (n *node) locate(client, name string) (any, error) {
	if err := n.checkServesDNS(); err != nil {
		return nil, err
	}
	return n.dns.Locate(client, name)
}

// world returns each country's PoP, with the answers of all name servers in the cluster.
func (n *node) world(ctx context.Context, name string) (any, error) {
	if err := n.checkServesDNS(); err != nil {
		return nil, err
	}
	w, err := n.dns.World(name)
	if err != nil {
		return nil, err
	}
	if v := n.operatorView(); v != nil {
		answers := v.DNSAnswers(ctx)
		for i := range w.Sites {
			w.Sites[i].Answers = answers[w.Sites[i].Name]
		}
	}
	return w, nil
}

// dnsAnswers returns how many of this node's answers began with each PoP.
func (n *node) dnsAnswers() map[string]uint64 {
	answers := make(map[string]uint64)
	if n.checkServesDNS() == nil {
		for _, site := range n.dns.Stats().Sites() {
			answers[site.Name] = site.Answers.Load()
		}
	}
	return answers
}

// dnsAddresses lists what the responder listens on.
func (n *node) dnsAddresses() []string {
	if n.dns == nil {
		return nil
	}
	all := n.dns.Addresses()
	slices.SortFunc(all, strings.Compare)
	return slices.Compact(all)
}
