package certs

// DNS-01 (RFC 8555 8.4) with the cluster's own DNS, directly or through a CNAME.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"
	"github.com/miekg/dns"
)

const (
	lookupTimeout = 3 * time.Second // for each resolver
	aliasesMax    = 4               // in a chain of CNAMEs
)

// DNS holds TXT records.
type DNS interface {
	// CanPresent returns an error if a record with this name would not be served.
	CanPresent(name string) error
	// Present adds a record and returns when all DNS servers have it.
	Present(ctx context.Context, name, value string) error
	// CleanUp removes it.
	CleanUp(name, value string) error
}

// dnsSolver implements acmez.Solver with a TXT record at a fixed name.
type dnsSolver struct {
	dns  DNS
	name string
}

func (s dnsSolver) Present(ctx context.Context, c acme.Challenge) error {
	return s.dns.Present(ctx, s.name, c.DNS01KeyAuthorization())
}

func (s dnsSolver) CleanUp(_ context.Context, c acme.Challenge) error {
	return s.dns.CleanUp(s.name, c.DNS01KeyAuthorization())
}

// txtName returns where the order's TXT record belongs, or "" if it does not use DNS-01.
func (o *order) txtName(ctx context.Context) string {
	name := "_acme-challenge." + strings.TrimPrefix(o.name, "*.") + "."
	if o.Delegate != "" && !strings.HasSuffix(name, "."+o.Delegate+".") {
		target := name + o.Delegate + "."
		switch found, err := isAlias(ctx, o.Resolvers, name, target); {
		case found:
			return target
		case err != nil:
			o.hint(fmt.Sprintf("cannot look up the CNAME of %s: %v", name, err))
		default:
			o.hint(fmt.Sprintf("to delegate validation, add the record %s CNAME %s", name, target))
		}
	}
	if o.RequiresDNS(o.name) {
		return name
	}
	return ""
}

// isAlias reports whether a chain of CNAMEs leads from name to target. net.LookupCNAME cannot
// tell, because the target does not exist yet.
func isAlias(ctx context.Context, resolvers []string, name, target string) (found bool, err error) {
	if len(resolvers) == 0 {
		system, err := dns.ClientConfigFromFile("/etc/resolv.conf")
		if err != nil {
			return false, err
		}
		for _, server := range system.Servers {
			resolvers = append(resolvers, net.JoinHostPort(server, system.Port))
		}
	}
	for range aliasesMax {
		if name, err = lookupCNAME(ctx, resolvers, name); name == "" || name == target {
			break
		}
	}
	return name == target, err
}

// lookupCNAME returns "" if the name is not an alias.
func lookupCNAME(ctx context.Context, resolvers []string, name string) (string, error) {
	query := new(dns.Msg).SetQuestion(name, dns.TypeCNAME).SetEdns0(1232, false)
	err := errors.New("no resolver is configured")
	for _, resolver := range resolvers {
		var response *dns.Msg
		response, _, err = (&dns.Client{Timeout: lookupTimeout}).ExchangeContext(ctx, query, resolver)
		if err == nil && response.Truncated {
			response, _, err = (&dns.Client{Net: "tcp", Timeout: lookupTimeout}).ExchangeContext(ctx, query, resolver)
		}
		if err == nil && response.Rcode != dns.RcodeSuccess && response.Rcode != dns.RcodeNameError {
			err = fmt.Errorf("%s answers %s", resolver, dns.RcodeToString[response.Rcode])
		}
		if err != nil {
			continue
		}
		for _, rr := range response.Answer {
			if alias, ok := rr.(*dns.CNAME); ok && strings.EqualFold(alias.Hdr.Name, name) {
				return strings.ToLower(alias.Target), nil
			}
		}
		return "", nil
	}
	return "", err
}
