# Configuration of an edge node, made by edge init. Check it with
#
#   edge check --config edge.yaml
#
# which also prints what is in force with all defaults. The node reads it again when it
# changes, on SIGHUP and on edge reload. All keys: docs/reference/configuration.md.

# This node's name{{if .Cluster}}, which no other node of the cluster has{{end}}, and where it keeps what it keeps.
node: {{printf "%q" .Node}}
data: {{printf "%q" .Data}}

server:
  # HTTP/1.1 in the clear; HTTP/1.1 and HTTP/2 over TLS; HTTP/3 on the same ports of UDP.
  http: ["{{.HTTP}}"]
  https: ["{{.HTTPS}}"]
  # Without certificates one for development is made, which only this machine trusts.
  # From files, or by ACME where the names of hosts lead here:
  #: tls:
  #:   certificates:
  #:     - cert: /etc/edge/www.example.com.pem
  #:       key: /etc/edge/www.example.com.key
  #: tls:
  #:   acme: {names: [{{.ACMENames}}], email: ops@example.com}
  limits:
    # After readiness went off and before connections are told to go: for whoever
    # sends clients here to notice.
    drain_delay: 5s
  access_log: {format: json}

# Health, metrics, purges, reload. Plain HTTP: never open this to the world.
admin:
  listen: 127.0.0.1:8081
  tokens:
    # Its token is in {{.TokenFile}}; commands take it by --token or EDGE_TOKEN.
    - name: admin
      sha256: {{.TokenHash}}
      scopes: [read, requests, purge, "purge:all", config, drain, dns, publish]

log: {level: info}

# Memory holds what is asked for most; disk what is asked for again.
store:
  memory: {bytes: 256MiB}
  disk:
    - {path: {{printf "%s/cache" .Data | printf "%q"}}, bytes: 10GiB}
{{if .Cluster}}
# The other nodes. Purges reach them all; docs/guides/cluster.md says how, and what a firewall
# must let through.
cluster:
  listen: "{{.ClusterListen}}"
  seeds: [{{.Seeds}}]
  # The same on all nodes. Who has it can join: keep it as you keep private keys.
  secret_file: {{printf "%q" .SecretFile}}
  site: {{printf "%q" .Site}}
  # Where the site is, for DNS that steers clients to the nearest.
  #: place: {lat: 50.1, lon: 8.7}
  # What clients reach this node by, where its listeners do not say.
  #: public: [192.0.2.10, "2001:db8::10"]
{{end}}
# Where content comes from.
origins:
  web: {url: "{{.Origin}}"}

# What is served. The most specific name wins, and of its routes the longest.
hosts:
  - names: [{{.Hosts}}]
    origin: web
    cache:
      # Serve stale for so long while it is fetched anew, or cannot be.
      stale_while_revalidate: 30s
      stale_if_error: 24h
      key:
        query: {deny: ["utm_*", fbclid, gclid]}
        # Share pages among visitors with cookies: where a response is fetched to be stored,
        # the origin gets only the cookies that are listed.
        #: cookies: [language]
        #: only: true
