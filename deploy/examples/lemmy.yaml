# Lemmy. Browsers get the web interface; ActivityPub requests (by Accept) and methods other
# than GET go to the back end. Logged-in users bypass the cache.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  ui: {url: "http://127.0.0.1:9000"}
  api: {url: "http://127.0.0.1:9001"}
hosts:
  - names: [www.example.com]
    origin: ui
    body_bytes: 20MiB
    redirects: # trailing slashes
      - path: "/**/"
        when: {not: {path: [/, /api/*, /pictrs/*, /feeds/*, /nodeinfo/*, /.well-known/*, /version/*]}}
        to: "/{1}?{query}"
        status: 301
    cache:
      key: {headers: [Accept]}
      stale_if_error: 1h
    response:
      set:
        Referrer-Policy: same-origin
        X-Content-Type-Options: nosniff
        X-Frame-Options: DENY
        X-Cache: "{cache}"
    routes:
      - {path: /api/*, origin: api}
      - {path: /pictrs/*, origin: api}
      - {path: /feeds/*, origin: api}
      - {path: /nodeinfo/*, origin: api}
      - {path: /.well-known/*, origin: api}
      - {path: /.well-known/security.txt, origin: ui}
      - {path: /version/*, origin: api}
      - {path: /sitemap.xml, origin: api}
    rules:
      - when: {headers: ["Accept=*application/activity+json*", "Accept=*application/ld+json*"]}
        origin: api
      - when: {not: {methods: [GET]}}
        origin: api
      - when: {cookies: [jwt]}
        cache: {bypass: true}
      - when: {headers: [Authorization]}
        cache: {bypass: true}
