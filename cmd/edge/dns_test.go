package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"edgecdn/config"
	"edgecdn/node"
)

// A DNS-only node reloads its zones on SIGHUP and rejects cache commands with an explanation. Its
// configuration passes edge check.
func TestDNSOnly(t *testing.T) {
	dir := t.TempDir()
	zone, file := filepath.Join(dir, "z.zone"), filepath.Join(dir, "edge.yaml")
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(zone, "www 60 A 192.0.2.1\n")
	write(file, fmt.Sprintf(`data: %s
log: {level: error}
admin: {listen: "127.0.0.1:0"}
dns:
  listen: ["127.0.0.1:0"]
  zones: [{name: z.example, name_servers: [ns1.example.net], file: %s}]
`, dir, zone))
	cfg, err := config.LoadDNS(file)
	if err != nil {
		t.Fatal(err)
	}
	hangups := make(chan os.Signal, 1)
	n := runNode(t, node.Config{Config: cfg, File: file, Version: "test", DNSOnly: true, Hangups: hangups})

	answers := func(name string, qtype uint16) (all []string) {
		t.Helper()
		m := new(dns.Msg)
		m.SetQuestion(name, qtype)
		c := dns.Client{Net: "tcp", Timeout: 10 * time.Second}
		out, _, err := c.ExchangeContext(t.Context(), m, n.dns)
		if err != nil {
			t.Fatal(err)
		}
		for _, rr := range out.Answer {
			fields := strings.Fields(rr.String())
			all = append(all, fields[len(fields)-1])
		}
		return all
	}
	write(zone, "www 60 A 192.0.2.22\n")
	hangups <- syscall.SIGHUP
	for end := time.Now().Add(time.Minute); fmt.Sprint(answers("www.z.example.", dns.TypeA)) != "[192.0.2.22]"; {
		if time.Now().After(end) {
			t.Fatal("the zone file was not read again")
		}
	}

	// _acme-challenge names keep all their values. For other names, put replaces them unless Add is
	// set.
	for _, put := range []dnsTXTPutCmd{
		{Name: "_acme-challenge.z.example", Values: []string{"one"}}, {Name: "_Acme-Challenge.z.example", Values: []string{"two"}},
		{Name: "_site.z.example", Values: []string{"one"}}, {Name: "_site.z.example", Values: []string{"two"}}, {Name: "_site.z.example", Values: []string{"three"}, Add: true},
	} {
		put.nodeFlags, put.For = n.nodeFlags, time.Hour
		var out bytes.Buffer
		if err := put.run(&out); err != nil {
			t.Fatal(err)
		}
		if keeps := put.Add || put.Name != "_site.z.example"; strings.Contains(out.String(), "besides any earlier ones") != keeps {
			t.Errorf("%s %v: %s", put.Name, put.Values, &out)
		}
	}
	if got := fmt.Sprint(answers("_acme-challenge.z.example.", dns.TypeTXT), answers("_site.z.example.", dns.TypeTXT)); got != `["one" "two"] ["three" "two"]` {
		t.Error(got)
	}

	for _, c := range []interface{ Run() error }{&originsCmd{nodeFlags: n.nodeFlags}, &purgeCmd{nodeFlags: n.nodeFlags, All: true, Timeout: time.Minute}} {
		if err := c.Run(); err == nil || !strings.Contains(err.Error(), "serves only DNS") {
			t.Errorf("%T: %v", c, err)
		}
	}

	var out bytes.Buffer
	check := checkCmd{Config: file}
	if err := check.run(&out, &out); err != nil || !strings.Contains(out.String(), "z.example") {
		t.Errorf("%v: %s", err, out.String())
	}
	write(zone, "www 60 A\n")
	if err := check.run(&out, &out); err == nil || !strings.Contains(err.Error(), "z.zone:1: the A record has no data") {
		t.Errorf("a mistake in a zone file: %v", err)
	}
}
