# edge check peertube.yaml --expect tests/peertube.yaml
# Public videos come from the disk, and private ones from the application.
- {url: "http://www.example.com/static/webseed/a.mp4", origin: storage, target: /videos/a.mp4}
- {url: "http://www.example.com/static/webseed/private/a.mp4", origin: app, bypass: true}
- {url: "http://www.example.com/api/v1/videos/upload", method: POST, requires: [ask]}
- {url: "http://www.example.com/check-auth", status: 404}
