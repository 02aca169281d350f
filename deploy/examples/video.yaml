# Live HLS and DASH, a protected stream, and a library in a bucket. See docs/guides/video.md.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  packager: {url: "http://127.0.0.1:8888"}
  members: {url: "http://127.0.0.1:8889"} # no public host may use this origin
  library:
    url: https://films.s3.eu-west-1.amazonaws.com
    s3: {region: eu-west-1, key: AKIAEXAMPLE, secret_file: /etc/edge/s3.secret}
hosts:
  - names: [live.example.com]
    origin: packager
    methods: [GET, HEAD, OPTIONS]
    cache: &key {key: {only: true, query: {deny: [CMCD]}}}
    response: &cors {set: {Access-Control-Allow-Origin: "*", Access-Control-Expose-Headers: "Age, Content-Range, Date"}}
    rules: &live
      - when: {path: [/**.m3u8, /**.mpd]}
        cache: {freshness: [{lifetime: 500ms, force: true}, &missing {status: [404], lifetime: 200ms, force: true}]}
      - when: {path: [/**.m3u8], query: [_HLS_msn]}
        cache: {freshness: [{lifetime: 12s, force: true}, *missing]}
      - when: {path: [/**.ts, /**.m4s, /**.mp4, /**.m4a, /**.aac, /**.webm, /**.vtt]}
        cache: {freshness: [{lifetime: 1m, force: true}, *missing]}
      - &preflight
        when: {methods: [OPTIONS]}
        respond: {status: 204}
        response: {set: {Access-Control-Allow-Headers: "*", Access-Control-Max-Age: "7200"}}

  - names: [members.example.com]
    origin: members
    methods: [GET, HEAD, OPTIONS]
    access: {signed: {secret_file: /etc/edge/links.secret, signature: path}}
    cache: *key
    response: *cors
    rules: *live

  - names: [video.example.com]
    origin: library
    access: {signed: {secret_file: /etc/edge/links.secret, signature: path}}
    cache:
      key: {only: true, query: {allow: []}}
      freshness: [{lifetime: 24h}]
      stale_if_error: 24h
    response: *cors
    rules: [*preflight]
