# edge check registry.yaml --expect tests/registry.yaml
# The registry is asked about every request.
- {url: "http://registry.example.com/v2/app/manifests/latest", bypass: true}
- {url: "http://registry.example.com/v2/app/blobs/sha256:1", given: {Cache-Control: "max-age=31536000"}, bypass: false, ttl: 0s}
