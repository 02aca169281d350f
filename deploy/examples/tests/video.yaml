# edge check video.yaml --expect tests/video.yaml
- {url: "http://live.example.com/a/1.m4s?CMCD=br", target: /a/1.m4s, ttl: 1m, requires: []}
- {url: "http://live.example.com/a/1.m4s", method: OPTIONS, status: 204}
# Paid streams need a signed link.
- {url: "http://members.example.com/a/index.m3u8", requires: [signature]}
- {url: "http://video.example.com/film/index.m3u8", requires: [signature]}
