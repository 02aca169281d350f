# edge check pull-zone.yaml --expect tests/pull-zone.yaml
- {url: "http://cdn.example.com/assets/a.css", given: {Cache-Control: max-age=600, Set-Cookie: a=1}, ttl: 10m}
# Pages are not served here.
- {url: "http://cdn.example.com/account", status: 302, location: "https://www.example.com/account"}
- {url: "http://cdn.example.com/assets/a.css", method: POST, status: 405}
