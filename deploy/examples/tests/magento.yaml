# edge check magento.yaml --expect tests/magento.yaml
- {url: "http://shop.example.com/lamp.html", given: {Cache-Control: "public, max-age=86400"}, ttl: 24h}
# A customer's own pages are never stored.
- {url: "http://shop.example.com/checkout/cart", bypass: true}
- {url: "http://shop.example.com/de/customer/account", bypass: true}
- {url: "http://shop.example.com/graphql", bypass: true}
