# A container registry, for pulls and pushes. See docs/guides/downloads.md.
# A registry that asks for a password or a token works too, but nothing of it is cached.
# If it grants access by address or by a header of its own, bypass the cache.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  registry: {url: "http://127.0.0.1:5000"}
hosts:
  - names: [registry.example.com]
    origin: registry
    body_bytes: 10GiB # the largest layer that can be pushed
    cache:
      key: {only: true} # what is cached is fetched without cookies
      # The registry gives layers a TTL of a year, but its garbage collection deletes them. So each request
      # revalidates them. Otherwise a push would skip a layer that only the cache still has.
      freshness: [{lifetime: 0s, force: true}]
    rules:
      - when: {path: [/v2/**/manifests/*]} # they are small, and depend on Accept
        cache: {bypass: true}
