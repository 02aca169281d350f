# A single-page app, a script that other sites embed, and users' images, from one private bucket.
# See docs/guides/static-assets.md.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  app:
    url: https://assets.s3.eu-west-1.amazonaws.com/app
    s3: &key {region: eu-west-1, key: AKIAEXAMPLE, secret_file: /etc/edge/s3.secret}
    try: ["{path}", /index.html]
  app-files: {url: "https://assets.s3.eu-west-1.amazonaws.com/app", s3: *key}
  sdk: {url: "https://assets.s3.eu-west-1.amazonaws.com/sdk", s3: *key}
  uploads: {url: "https://assets.s3.eu-west-1.amazonaws.com/uploads", s3: *key}
hosts:
  - names: [app.example.com]
    origin: app
    cache:
      key: &path {only: true, query: {allow: []}}
      freshness: [{lifetime: 24h, force: true, cache_control: no-cache}]
      stale_if_error: 24h
    response: &cors
      set: {Access-Control-Allow-Origin: "*", Timing-Allow-Origin: "*"}
      remove: ["x-amz-*", Strict-Transport-Security]
    routes:
      - {path: /, rewrite: {to: /index.html}}
      - path: /assets/*
        origin: app-files
        cache: &year
          freshness: [{lifetime: 8760h, force: true, cache_control: "max-age=31536000, immutable"}]
    rules:
      - &maps {when: {path: ["*.map", "*.map.*"]}, respond: {status: 404}}

  - names: [sdk.example.com]
    origin: sdk
    cache:
      key: *path
      freshness: [{lifetime: 24h, force: true, cache_control: max-age=300}]
      stale_if_error: 24h
    response: *cors
    rules:
      - *maps
      - {when: {path: ["/#.#.#/*"]}, cache: *year}
      - {when: {path: [/v2/*], percent: 5}, rewrite: {to: "/v2-canary/{1}"}}

  - names: [uploads.example.com]
    origin: uploads
    access: {signed: {secret_file: /etc/edge/links.secret}}
    cache:
      key: *path
      freshness: [{lifetime: 24h, force: true, cache_control: "private, max-age=3600"}]
      images: {formats: [webp], widths: [320, 640, 1280]}
    response: *cors
    rules:
      - {when: {path: [/img/*.jpg]}, rewrite: {to: "/{1}"}}
