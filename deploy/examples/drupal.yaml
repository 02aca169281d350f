# Drupal. Visitors without a session share cached pages, whatever other cookies and tracking
# parameters they have. Configure Drupal to send BAN or PURGE, with a URL or with tags in Cache-Tags.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  web: {url: "http://127.0.0.1:9000", header_timeout: 90s}
hosts:
  - names: [www.example.com]
    origin: web
    methods: [GET, POST, PUT, PATCH, DELETE, OPTIONS] # so that an unknown purge method fails visibly
    purge_from: [127.0.0.1] # Drupal's address
    cache:
      key: {query: {deny: [gclid, "utm_*"]}, only: true}
      groups: [Cache-Tags]
      freshness:
        - {status: [404], lifetime: 10s, force: true} # not 403, which may refuse only one visitor
        - {lifetime: 2m}
      stale_while_revalidate: 30s
      stale_if_error: 6h
    response: {set: {X-Cache: "{cache}"}, remove: [Server, X-Generator, Cache-Tags]}
    rules:
      - when: {path: [/varnish_status]}
        respond: {text: OK}
      - when: {path: [/xmlrpc.php]}
        respond: {status: 401, text: XML-RPC is closed}
      - when: {cookies: ["SESS*", "SSESS*", NO_CACHE]}
        cache: {bypass: true}
      - when: # static files are the same for everybody
          path: [/**.css, /**.js, /**.jpg, /**.jpeg, /**.gif, /**.ico, /**.png, /**.svg, /**.mp4, /**.ttf, /**.woff, /**.woff2]
          not: {path: &private [/status.php, /update.php, /admin/*, /info/*, /flag/*, /**/user/reset/*, /**/system/files/*, /cgi**]}
        cache:
          bypass: false
          freshness:
            - {lifetime: 730h, force: true, cache_control: "public, max-age=2628001"}
      - when: {path: *private}
        cache: {bypass: true}
      - when: {path: [/**.zip, /**.gz, /**.tgz, /**.exe, /**.dmg, /**.msi, /**.pkg]}
        cache: {bypass: true}
      - when: {headers: [Authorization, X-Blackfire-Query, CF-RAY, Fastly-FF, X-Pull]}
        cache: {bypass: true}
