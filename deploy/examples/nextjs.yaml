# Next.js with next start. See docs/guides/deploy.md for the steps of a deploy. Tried with Next.js 16.5.3 and Chromium.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  web: {url: "http://127.0.0.1:3000"}
hosts:
  - names: [www.example.com]
    origin: web
    cache:
      # Visitors share a page only if their cookies are the same, apart from these.
      key: {cookies: ["!_ga*", "!_gid", "!_fbp"]}
      freshness: # in place of a year
        - {types: [text/html, text/x-component], status: [200, 307, 308, 404], lifetime: 10s, force: true, cache_control: no-cache}
    rules:
      - when: {headers: [Authorization]}
        cache: {bypass: true}
      - when: {cookies: ["*session*", "*Session*", "*token*", "*Token*"], not: {path: [/_next/static/*]}}
        cache: {bypass: true}
    routes:
      - path: /_next/data/* # what links fetch with the Pages Router
        cache:
          freshness: [{types: [application/json], status: [200, 404], lifetime: 10s, force: true, cache_control: no-cache}]
      - path: /_next/static/*
        origin: published
        fallback: {statuses: [404], origins: [web]}
        cache:
          key: {cookies: [], only: true}
          freshness: [{cache_control: "max-age=31536000, immutable"}]
