# Updates whose files keep their names, as with OSTree, Flatpak, zsync or firmware.bin. See docs/guides/downloads.md.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  files: {url: "http://127.0.0.1:9000"}
hosts:
  - names: [updates.example.com]
    origin: files
    methods: [GET]
    cache:
      key: {only: true} # what is cached is fetched without cookies
      # An index, its signature and its files must belong to one release, so each request revalidates them.
      freshness: [{lifetime: 0s, force: true}]
    rules:
      # Names with a version or a hash. Not OSTree's .commitmeta, which changes when a commit is signed.
      - when: {path: [/releases/*/**, /**.commit, /**.dirtree, /**.dirmeta, /**.filez]}
        cache: {freshness: [{lifetime: 720h, force: true}]}
      # The origin answers for files behind a password, so download managers see that it supports ranges.
      - when: {headers: [Authorization]}
        cache: {bypass: true}
