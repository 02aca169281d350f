# edge check single-page-app.yaml --expect tests/single-page-app.yaml
- {url: "http://www.example.com/orders/7", origin: app}
- {url: "http://www.example.com/api/orders/7", origin: api, bypass: true}
- {url: "http://www.example.com/api/logo.png", origin: api, bypass: true}
- {url: "http://www.example.com/assets/index-B4x9aQz1.js", origin: assets}
