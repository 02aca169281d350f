# edge check package-mirror.yaml --expect tests/package-mirror.yaml
# Packages never change, but indexes do.
- {url: "http://apt.example.com/pool/a.deb", origin: apt, ttl: 720h}
- {url: "http://apt.example.com/dists/stable/InRelease", given: {Cache-Control: "max-age=600"}, ttl: 0s}
- {url: "http://npm.example.com/react", origin: npm, ttl: 1m}
- {url: "http://go.example.com/a/@v/v1.0.0.zip", origin: go, ttl: 720h}
- {url: "http://maven.example.com/a/1-SNAPSHOT/a.jar", method: PUT, status: 405}
