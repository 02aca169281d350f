# A single-page app: the API goes to a server, every other path is a file or else index.html.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  app: {directory: /var/www/app, try: ["{path}", /index.html]}
  assets: {directory: /var/www/app} # without try: a service worker would store index.html as a missing script
  api: {url: "http://127.0.0.1:9000"}
hosts:
  - names: [www.example.com]
    origin: app
    cache:
      freshness: [{types: [text/html], cache_control: "no-cache, no-store, must-revalidate"}]
    response:
      set:
        Strict-Transport-Security: max-age=31536000
        X-Content-Type-Options: nosniff
        X-Frame-Options: DENY
        Referrer-Policy: strict-origin-when-cross-origin
    routes:
      - {path: /api/*, origin: api, cache: {bypass: true}}
      - {path: /healthz, origin: api, cache: {bypass: true}}
      - {path: /sw.js, response: {set: {Cache-Control: no-cache}}}
      - path: /assets/* # only these files have a hash in their names
        origin: assets
        cache:
          freshness: [{status: ["200"], cache_control: "public, max-age=31536000"}]
