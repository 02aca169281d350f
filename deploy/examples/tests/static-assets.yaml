# edge check static-assets.yaml --expect tests/static-assets.yaml
- {url: "http://app.example.com/", target: /index.html, response: {Cache-Control: no-cache}}
- {url: "http://app.example.com/reports/7?tab=a", origin: app, ttl: 24h, response: {Cache-Control: no-cache}}
- {url: "http://app.example.com/favicon.svg", response: {Cache-Control: no-cache}}
- url: http://app.example.com/assets/index-B4x9aQz1.js
  origin: app-files
  response: {Cache-Control: "max-age=31536000, immutable"}
- {url: "http://app.example.com/assets/index-B4x9aQz1.js.map", status: 404}
- {url: "http://sdk.example.com/v2/sdk.js.map.gz", status: 404}
# Only the first of these clients is among the 5 %.
- {url: "http://sdk.example.com/v2/sdk.js", client: 198.51.100.19, target: /v2-canary/sdk.js}
- url: http://sdk.example.com/v2/sdk.js
  client: 198.51.100.1
  headers: {Origin: "https://customer.example"}
  given: {X-Amz-Request-Id: "1"}
  target: /v2/sdk.js
  response: {Access-Control-Allow-Origin: "*", Cache-Control: max-age=300, X-Amz-Request-Id: ""}
- url: http://sdk.example.com/2.1.0/sdk.js
  response: {Access-Control-Allow-Origin: "*", Cache-Control: "max-age=31536000, immutable"}
- {url: "http://uploads.example.com/img/7f3a.jpg?w=640", target: /7f3a, requires: [signature]}
