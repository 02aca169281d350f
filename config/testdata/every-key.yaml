# Each key once: the examples of docs/reference/configuration.md.
node: edge-fra-1
data: /var/lib/edge
history: false
server:
  http: [":80"]
  unix_mode: "0600"
  https: [":443"]
  http3: false
  early_data: false
  h2c: true
  extended_connect: false
  bbr: false
  proxy_protocol:
    trust: [10.0.0.0/24, unix]
  forwarded:
    trust: [192.0.2.1]
    field: CF-Connecting-IP
  alt_svc_port: 443
  tls:
    certificates:
      - cert: /etc/edge/www.example.com.pem
        key: /etc/edge/www.example.com.key
    unknown: refuse
    share: false
    acme:
      hosts: true
      ask: {origin: web, path: /tls-check}
      delegate: cdn.example.com
      resolvers: ["192.0.2.53:53"]
      names: [shop.example.com, "*.cdn.example.com"]
      challenge: dns
      email: operators@example.com
      ca: https://acme.example.net/directory
      ca_root: /etc/edge/acme-root.pem
      eab: {key_id: kid-1, secret_file: /etc/edge/eab.secret}
  limits:
    header_bytes: 16KiB
    header_fields: 100
    header_timeout: 5s
    idle_timeout: 1m
    stall_timeout: 30s
    min_rate: 1KiB
    connection_requests: 1000
    streams: 100
    handlers: 2000
    lasting: 20000
    body_bytes: 16MiB
    connections: 20000
    connections_per_address: 200
    connections_per_prefix: 1000
    prefix_ipv4: 28
    prefix_ipv6: 56
    handshakes: 2000
    handshake_rate: 500
    handshake_rate_per_prefix: 50
    bandwidth: 1Gbit
    drain_delay: 5s
    drain_timeout: 1m
    restart_timeout: 10m
  access_log:
    format: json
    path: /var/log/edge/access.log
    send: [{origin: web, path: /ingest, headers: {X-Source: cdn}}]
admin:
  listen: 10.0.0.5:8081
  public: true
  tls: {cert: /etc/edge/admin.crt, key: /etc/edge/admin.key}
  hosts: [edge-fra-1.example.net]
  tokens:
    - name: cms
      sha256: 9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08
      scopes: [purge]
      hosts: [www.example.com, "*.static.example.com"]
      expires: 2027-01-31T00:00:00Z
cluster:
  listen: ":7946"
  advertise: 10.0.0.5:7946
  seeds: [10.0.0.6, edge-headless.cdn.svc.cluster.local]
  secrets: ["${EDGE_CLUSTER_SECRET:-only for this example}"]
  secret_file: /etc/edge/cluster.secret
  label: production
  preset: wan
  site: fra
  place:
    lat: 50.11
    lon: 8.68
  public: [192.0.2.17, "2001:db8::17"]
  weight: 50
  hosts_group: europe
  share: true
  share_timeout: 100ms
log:
  level: debug
  format: json
store:
  memory:
    bytes: 2GiB
  disk:
    - path: /srv/edge/cache
      bytes: 200GiB
      write_rate: 100MB
publish: {bytes: 20GiB, keep: 10, previous: 48h, previews: {max: 20, bytes: 1GiB, ttl: 72h}}
include: []
origins:
  web:
    url: https://origin.example.com
    host: www.example.com
    locations: true
    server_name: origin.example.com
    ca: /etc/edge/origin-ca.pem
    insecure: false
    certificate: /etc/edge/to-origin.pem
    key: /etc/edge/to-origin.key
    protocol: http/1.1
    proxy_protocol: v2
    endpoints:
      - address: 192.0.2.10:8443
        weight: 3
        priority: 0
      - address: "[2001:db8::10]:8443"
        priority: 1
    discover:
      name: _https._tcp.origin.example.com
      type: srv
      resolvers: [127.0.0.1:53]
      ttl_min: 5s
      ttl_max: 2m
    policy: maglev
    hash: client
    affinity: {cookie: edge_app}
    shield: fra
    slow_start: 30s
    health:
      type: http
      port: 8081
      path: /healthz
      host: www.example.com
      statuses: [200, 204]
      body: ready
      interval: 3s
      timeout: 1s
      rise: 1
      fall: 2
    breaker:
      off: false
      consecutive: 3
      ratio: 30
      requests: 50
      window: 20s
      open: 2s
      open_max: 1m
      trials: 2
      open_share: 50
    concurrency: 500
    queue: 100
    queue_timeout: 2s
    retries:
      off: false
      max: 3
      statuses: [502, 503]
      backoff: 10ms
      backoff_max: 500ms
      retry_after_max: 2s
      budget: 10
      budget_min: 5
      body_max: 1MiB
    hedging:
      enabled: true
      delay_min: 5ms
    connections: 64
    dial_timeout: 2s
    tls_timeout: 1s
    timeout: 5m
    header_timeout: 10s
    events_header_timeout: 5m
    lasting: 5000
    stall_timeout: 10s
    idle_timeout: 1m
  site:
    url: https://www.example.com
    host_from: url
    health: {type: tcp, send: "PING\r\n", expect: PONG}
    affinity: {header: X-Session-Id}
    concurrency: 8
    tickets: true
  bucket:
    url: https://assets.s3.eu-west-1.amazonaws.com
    s3: {region: eu-west-1, key: AKIAEXAMPLE, secret_file: /etc/edge/s3.secret, requester_pays: true}
  files:
    directory: testdata
    index: index.htm
    try: ["{path}", "{path}.html", /index.html]
    dotfiles: true
    cache_control: public, max-age=60
streams:
  mqtt:
    listen: [":8883"]
    names: [mqtt.example.com]
    tls: true
    alpn: [mqtt]
    endpoints: [{address: "10.0.1.9:1883"}]
    discover: {name: _mqtt._tcp.example.com, type: srv}
    policy: maglev
    slow_start: 30s
    health: {type: tcp}
    breaker: {consecutive: 3}
    on_down: close
    proxy_protocol: v2
    proxy_trust: [10.0.0.0/24]
    access:
      allow: [192.0.2.0/24]
      deny: [192.0.2.66]
    dial_timeout: 2s
    idle: 1h
    lifetime: 24h
    drain: 5m
    log: true
  resolver:
    udp: [":5300"]
    endpoints: [{address: "10.0.2.1:53"}]
    answers: 1
    answer_timeout: 2s
    spread: packet
    quic: false
    limits:
      sessions: 5000
      sessions_per_address: 100
      sessions_per_prefix: 500
      session_rate_per_prefix: 1000
      answer_rate_per_prefix: 1000
hosts:
  - names: [www.example.com, "*.static.example.com"]
    origin: web
    client_ca: /etc/edge/staff-ca.pem
    hsts:
      max_age: 8760h
      subdomains: true
      preload: true
    methods: [GET, OPTIONS]
    purge: true
    purge_from: [192.0.2.7]
    idempotency_key: true
    upgrade: [SPDY/3.1]
    events: {share: true, replay: 1MiB}
    graphql: true
    grpc_web: {allow: ["https://app.example.com"], credentials: true}
    access:
      allow: [192.0.2.0/24, "2001:db8::/32"]
      deny: [192.0.2.66]
      rates:
        - key: prefix
          requests: 100
          per: 10s
          burst: 200
    body_bytes: 2MiB
    cache:
      bypass: false
      share: true
      key:
        query:
          allow: [id, "page*"]
          deny: ["utm_*", fbclid]
          sort: true
        headers: [X-Tenant]
        cookies: [currency]
        only: true
        host: false
      freshness:
        - status: [404, 5xx]
          types: ["image/*", text/css]
          lifetime: 1m
          force: true
          ignore: [no-cache, no-store]
          cache_control: max-age=60
        - {max: 24h}
      stale_while_revalidate: 30s
      stale_if_error: 24h
      max_bytes: 100MB
      request_directives: true
      strip_set_cookie: true
      no_store_headers: [X-Logged-In]
      targets: [Example-Cache-Control, CDN-Cache-Control]
      groups: [xkey]
      vary: {Accept-Language: [de, en]}
      status_key: true
      prefetch: press
      compress:
        codings: [br, gzip]
        types: ["text/*", application/json]
        min_bytes: 2KiB
        passing: false
        dictionary: false
      images: {formats: [webp], widths: [320, 640], height: true, width_max: 1920, quality: 75}
    rewrite:
      strip_prefix: /app
      add_prefix: /v2
    request:
      set: {X-Edge: fra}
      add: {X-Seen-By: edge}
      default: {X-Plan: free}
      remove: [Cookie]
    response:
      set: {X-Frame-Options: DENY}
      add: {Link: "</style.css>; rel=preload"}
      default: {Referrer-Policy: same-origin}
      remove: [Server]
    fallback:
      origin: files
      page: testdata/sorry.html
      status: 503
    redirects:
      - scheme: http
        path: /old/*
        to: https://{host}/new/{rest}?{query}
        status: 301
        when:
          path: [/old/*, "*.php"]
          methods: [GET]
          scheme: http
          query: [preview, "format=json"]
          headers: [Authorization, "User-Agent=*iPhone*"]
          cookies: ["wordpress_logged_in_*", "optin=beta"]
          clients: [192.0.2.7]
          countries: [DE, AT]
          ports: [8443]
          percent: 5
          not: {path: [/old/kept/*]}
    routes:
      - path: /api/*
        origin: web
        methods: [GET, POST]
        purge: false
        purge_from: []
        idempotency_key: false
        upgrade: [DERP]
        events: {share: false, replay: 64KiB}
        graphql: true
        grpc_web: {allow: ["https://app.example.com"], credentials: true}
        access:
          allow: [10.0.0.0/8]
          deny: [10.66.0.0/16]
          rates:
            - key: address
              requests: 5
              per: 1m
              burst: 10
        body_bytes: 1MiB
        cache: {bypass: true}
        rewrite: {}
        replace: {}
        request: {set: {X-Api: "1"}}
        response: {remove: [X-Debug]}
        fallback: {status: 502}
    rules:
      - when: {path: [/down/*]}
        respond: {status: 503, text: "back soon, {client}", type: text/html}
      - when: {path: [/closed]}
        respond: {file: testdata/sorry.html}
  - names: [pages.example.com]
    origin: web
    rewrite: {to: "/pages/{1}.html"}
    fallback:
      origins: [bucket, site]
      statuses: [403, 404]
      rewrite: {strip_prefix: /static, add_prefix: /old}
      pages: {5xx: testdata/sorry.html}
    access:
      users: {alice: "$2y$05$54ol2o.Y2Ltm800TrL5KHuRqZiV4Azez005qGWC4gCq.edcwtE9/2"}
      users_file: /etc/edge/htpasswd
      realm: Staff
      public: false
      ask: {origin: site, path: /verify, copy: [Remote-User]}
      signed:
        secrets: ["${LINK_SECRET:-only for these links}"]
        secret_file: /etc/edge/links.secret
        text: "{expires}{path} {secret}"
        hash: md5
        signature: query.md5
        expires: query.until
  - names: ["*.preview.example.com"]
    origin: published
    previews: true
  - names: [films.example.com]
    origin: files
    access: {signed: {secret_file: /etc/edge/links.secret, signature: path, prefix: /token}}
  - names: [blog.example.com]
    replace: {texts: {"http://backend": "{scheme}://{host}"}, types: [text/html, application/json]}
    access: {signed: {cloudfront_keys: {K2EXAMPLE: /etc/edge/cloudfront.pub}}}
    origin: files
    fallback: {origins: [web], statuses: [404], rewrite: {to: "/index.php?q={1}"}}
notify: {url_file: /etc/edge/notify.url, after: 2m}
dns:
  listen: [":53"]
  zones:
    - name: cdn.example.com
      file: cdn.zone
      records: ["@ 300 TXT \"v=spf1 -all\""]
      name_servers: [ns1.example.net, ns2.example.net]
      contact: hostmaster.example.com
      ttl: 2h
      negative_ttl: 30s
      client_subnet: false
      dnssec:
        keys: cdn.keys
        validity: 48h
      dynamic:
        - name: www
          ttl: 30s
          answers: 3
          answer_sites: 2
          sites: [fra, nrt]
          when_down: fallback
          fallback: [192.0.2.80]
          https: false
  places:
    map: networks.map
    databases: [city.mmdb, asn.mmdb]
    builtin: false
    countries: {CH: [fra]}
    continents: {OC: [nrt]}
    asns: {"64500": [fra]}
  leave:
    lag: 5s
    cold: false
    load: 90
    return: 70
  nodes:
    - name: fra-1
      site: fra
      place: "50.1,8.7"
      addresses: [192.0.2.1, "2001:db8::1"]
      port: 8443
      speaks: [h2]
      weight: 50
      out: true
  probe:
    kind: https
    port: 8443
    path: /healthz
    host: www.example.com
    interval: 2s
    timeout: 500ms
    fail: 3
    pass: 1
  limits:
    udp_bytes: 1400
    connections: 500
    connections_per_address: 10
    queries: 100
    idle_timeout: 5s
    sockets: 2
  response_limits:
    off: false
    answers: 500
    empty: 50
    errors: 10
    proofs: 1000
    amplification: 10
    slip: 3
    exempt: [10.0.0.0/8]
    networks: 1024
  cookies:
    off: false
    required: true
    secret_file: dns-secret
  query_log:
    every: 100
