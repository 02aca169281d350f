package config

import (
	"fmt"
	"testing"
)

// blockGuides names the guide of each block in the reference, by its heading.
var blockGuides = map[string]string{
	"hosts":                    "routes.md",
	"hosts[].hsts":             "tls.md#hsts",
	"hosts[].access":           "access.md",
	"hosts[].access.rates":     "access.md#address-lists-and-rate-limits",
	"hosts[].access.signed":    "access.md#signed-urls",
	"hosts[].access.ask":       "access.md#forward-authentication",
	"hosts[].grpc_web":         "apis.md#grpc-web",
	"hosts[].events":           "relay.md#server-sent-events",
	"hosts[].cache":            "caching.md",
	"hosts[].cache.key":        "caching.md#cache-pages",
	"hosts[].cache.key.query":  "caching.md#ignore-tracking-parameters",
	"hosts[].cache.freshness":  "caching.md#set-a-ttl",
	"hosts[].cache.compress":   "compression.md",
	"hosts[].cache.images":     "images.md",
	"hosts[].rewrite":          "routes.md#rewrites",
	"hosts[].replace":          "rules.md#replacing-text-in-bodies",
	"hosts[].request":          "routes.md#header-rules",
	"hosts[].fallback":         "origins.md#files-first-then-the-application",
	"hosts[].redirects":        "routes.md#redirects",
	"hosts[].redirects[].when": "rules.md#conditions",
	"hosts[].routes":           "routes.md#routes",
	"hosts[].rules":            "rules.md",
	"hosts[].rules[].respond":  "rules.md",
	"origins":                  "origins.md",
	"origins.NAME.s3":          "origins.md#private-buckets",
	"origins.NAME.endpoints":   "resilience.md#choosing-an-endpoint",
	"origins.NAME.discover":    "resilience.md",
	"origins.NAME.health":      "resilience.md#health-checks-and-circuit-breakers",
	"origins.NAME.breaker":     "resilience.md#health-checks-and-circuit-breakers",
	"origins.NAME.affinity":    "resilience.md#session-affinity",
	"origins.NAME.retries":     "resilience.md#retries",
	"origins.NAME.hedging":     "resilience.md#retries",
	"server":                   "operating.md#listeners",
	"server.proxy_protocol":    "operating.md#the-clients-real-ip-address",
	"server.forwarded":         "operating.md#the-clients-real-ip-address",
	"server.tls":               "tls.md",
	"server.tls.certificates":  "tls.md#certificates",
	"server.tls.acme":          "tls.md#acme",
	"server.tls.acme.ask":      "customer-domains.md",
	"server.tls.acme.eab":      "tls.md#external-account-binding",
	"server.limits":            "production.md#sizing",
	"server.access_log":        "operating.md#logs",
	"server.access_log.send":   "operating.md#logs",
	"store":                    "production.md#sizing",
	"store.memory":             "production.md#cache-size-and-location",
	"store.disk":               "production.md#disks",
	"publish":                  "publish.md",
	"publish.previews":         "previews.md",
	"cluster":                  "cluster.md",
	"cluster.place":            "dns.md#ranking-pops",
	"dns":                      "dns.md",
	"dns.zones":                "dns.md#static-records",
	"dns.zones[].dnssec":       "dnssec.md#signing-a-zone",
	"dns.zones[].dynamic":      "dns.md#selecting-nodes",
	"dns.places":               "dns.md#locating-clients",
	"dns.leave":                "dns.md#failover",
	"dns.nodes":                "dns.md",
	"dns.probe":                "dns.md#failover",
	"dns.limits":               "dns.md",
	"dns.response_limits":      "dnssec.md#response-limits",
	"dns.cookies":              "dnssec.md#cookies",
	"dns.query_log":            "dns.md#edns-client-subnet-and-privacy",
	"streams":                  "streams.md",
	"streams.NAME.access":      "streams.md",
	"streams.NAME.limits":      "streams.md",
	"admin":                    "operating.md#the-admin-listener",
	"admin.tls":                "operating.md#admin-tls",
	"admin.tokens":             "tasks.md#add-a-token",
	"notify":                   "notifications.md",
	"log":                      "operating.md#logs",
}

// blockConfigurations has an example for the blocks whose guide has none. TestReferenceExamples loads them.
var blockConfigurations = map[string]string{
	"dns": `server: {http: [":80"]}
hosts: [{names: [www.example.com], origin: web}]
origins: {web: {url: "http://app.internal"}}
node: fra-1
cluster:
  listen: 192.0.2.1:7946
  secrets: ["${CLUSTER_SECRET}"]
  site: fra
  place: {lat: 50.0, lon: 8.6}
dns:
  listen: [":53"]
  zones: [{name: cdn.example.com, name_servers: [ns1.example.com], dynamic: [{name: www}]}]
  places: {countries: {CH: [fra]}, continents: {OC: [fra]}, asns: {"64500": [fra]}}
  leave: {load: 75, return: 55} # shed clients earlier
  response_limits: {answers: 2000, exempt: [198.51.100.0/24]}
  query_log: {every: 1000}
`,
}

// guideLink returns a link to a block's guide.
func guideLink(t *testing.T, heading string) string {
	guide, ok := blockGuides[heading]
	if !ok {
		t.Errorf("want a guide for %s in blockGuides", heading)
	}
	return fmt.Sprintf("[%s](../guides/%[1]s)", guide)
}
