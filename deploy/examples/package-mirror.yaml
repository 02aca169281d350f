# A mirror of apt, RPM, npm, Go, Maven, conda and Helm packages. Files that have a version in their path are
# kept for a month; the indexes that list them stay current. Set each url to the upstream server.
# For apt and dnf, see docs/guides/packages.md.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  apt: {url: "http://127.0.0.1:9000", host_from: url}
  npm: {url: "http://127.0.0.1:9001", host_from: url}
  go: {url: "http://127.0.0.1:9002", host_from: url}
  maven: {url: "http://127.0.0.1:9003", host_from: url}
  conda: {url: "http://127.0.0.1:9004", host_from: url}
  helm: {url: "http://127.0.0.1:9005", host_from: url}
  rpm: {url: "http://127.0.0.1:9006", host_from: url}
hosts:
  - names: [apt.example.com]
    origin: apt
    methods: [GET]
    cache: &signed_index
      key: {only: true} # what is cached is fetched without cookies
      # InRelease and Packages must belong to one release, so each request revalidates them.
      freshness: [{lifetime: 0s, force: true}]
    rules:
      - when: {path: [/**.deb, /**.udeb, /**.ddeb]}
        cache: &immutable {freshness: [{lifetime: 720h, force: true}]}
  - names: [rpm.example.com]
    origin: rpm
    methods: [GET]
    cache: *signed_index # repomd.xml must match repomd.xml.asc
    rules:
      - when: {path: [/**.rpm, /**.drpm]}
        cache: *immutable
  - names: [npm.example.com]
    origin: npm
    methods: [GET, POST] # npm audit uses POST
    cache: &index
      freshness: [{lifetime: 1m, force: true}]
      key: {only: true, headers: [Accept]} # npm has a short and a full form of its metadata
      stale_if_error: 24h
    rules:
      - when: {path: [/**.tgz]}
        cache: *immutable
  - names: [go.example.com]
    origin: go
    methods: [GET]
    cache: *index
    rules:
      # Not .info: a request for a branch, such as master.info, has no fixed result.
      - when: {path: [/**.mod, /**.zip]}
        cache: *immutable
  - names: [maven.example.com]
    origin: maven
    methods: [GET]
    request: {remove: [Cache-Control, Pragma]} # Maven 3.9 sends no-store with every request
    cache:
      key: {only: true}
      freshness: [{lifetime: 1s, force: true}] # maven-metadata.xml must match its checksum files
      stale_if_error: 24h
    rules:
      # The last "*" includes checksums and signatures, such as .jar.sha1.
      - when:
          path: [/**.jar*, /**.pom*, /**.module*, /**.aar*, /**.war*]
          not: {path: [/**-SNAPSHOT/**]}
        cache: *immutable
  - names: [conda.example.com]
    origin: conda
    methods: [GET]
    cache: *index # repodata.json, also as .zst and .bz2
    rules:
      - when: {path: [/**.conda, /**.tar.bz2]}
        cache: *immutable
  - names: [helm.example.com]
    origin: helm
    methods: [GET]
    cache: *index # index.yaml; Helm gets a chart from the mirror only if its URL there is relative
    rules:
      - when: {path: [/**.tgz]}
        cache: *immutable
