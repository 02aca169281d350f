# yaml-language-server: $schema=../config/edge.schema.json
#
# Configuration of an edge node, as packages install it: it serves a welcome page until
# `hosts` names an origin of yours. Check it with `edge check --config edge.yaml`,
# which also prints what is in force with all defaults. The node reads it again
# when it changes, on SIGHUP and on `edge reload`.
#
# Lines that begin with "#:" are keys that may be left out. All keys, their
# meaning and their defaults: docs/reference/configuration.md.

# This node's name in Via and Cache-Status, and where it keeps what it keeps.
node: ${EDGE_NODE:-edge}
data: ${EDGE_DATA:-/var/lib/edge}

server:
  # HTTP/1.1 in the clear; HTTP/1.1 and HTTP/2 over TLS; HTTP/3 on the same
  # ports of UDP.
  http: [":80"]
  https: [":443"]
  # Without certificates one for development is made, good for loopback only.
  #: tls:
  #:   certificates:
  #:     - cert: /etc/edge/www.example.com.pem
  #:       key: /etc/edge/www.example.com.key
  # What clients can make the node do.
  #: limits:
  #:   idle_timeout: 2m
  #:   handlers: 10000
  #:   lasting: 50000
  # One line for each request: json, combined or off.
  access_log:
    format: json
    #: path: /var/log/edge/access.log

# Health, metrics, status, reload. Never open this to the world.
admin:
  listen: 127.0.0.1:8081
  # Without tokens one is made under data at the first start.
  # `edge token new` makes one and prints its hash.
  #: tokens:
  #:   - name: prometheus
  #:     sha256: 9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08
  #:     scopes: [read]

log:
  level: info

# Memory holds what is asked for most; disk what is asked for again.
store:
  memory:
    bytes: 256MiB
  disk:
    - path: /var/lib/edge/cache
      bytes: 10GiB
      #: write_rate: 100MB

# Where content comes from: servers, or directories of this machine.
origins:
  welcome:
    directory: /usr/share/edge/welcome
  #: web:
  #:   url: https://origin.example.com
  #:   host: www.example.com
  #:   connections: 256
  #:   lasting: 10000

# What is served. The most specific name wins, and of its routes the longest.
hosts:
  - names: ["*"]
    origin: welcome
    #: redirects:
    #:   - scheme: http
    #:     to: https://{host}{target}
    cache:
      # Serve stale for so long while it is fetched anew, or cannot be.
      stale_while_revalidate: 30s
      stale_if_error: 24h
      key:
        query:
          # Does not tell pages apart.
          deny: ["utm_*", fbclid, gclid]
      freshness:
        # For responses that do not say themselves how long they are fresh.
        - types: [text/css, text/javascript, "image/*", "font/*"]
          lifetime: 1h
        - status: [404]
          lifetime: 10s
    routes:
      - path: /api/*
        cache:
          bypass: true
