# edge check updates.yaml --expect tests/updates.yaml
# A release never changes, but the list of releases does.
- {url: "http://updates.example.com/releases/1.0/app.zip", ttl: 720h}
- {url: "http://updates.example.com/latest.json", given: {Cache-Control: "max-age=600"}, ttl: 0s}
- {url: "http://updates.example.com/releases/1.0/app.zip", headers: {Authorization: Bearer a}, bypass: true}
