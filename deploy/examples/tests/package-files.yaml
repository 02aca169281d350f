# edge check package-files.yaml --expect tests/package-files.yaml
- {url: "http://www.example.com/crates/serde/1.0.0/download", origin: main, target: /crates/serde/serde-1.0.0.crate, ttl: 24h}
- {url: "http://www.example.com/?a=b", target: /index.html}
- {url: "http://www.example.com/a", method: PUT, status: 405}
