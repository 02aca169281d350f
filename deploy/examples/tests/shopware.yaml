# edge check shopware.yaml --expect tests/shopware.yaml
- {url: "http://shop.example.com/lamp", given: {Cache-Control: "public, s-maxage=7200"}, ttl: 2h}
- {url: "http://shop.example.com/lamp", given: {Cache-Control: "public, s-maxage=7200", sw-dynamic-cache-bypass: 1}, ttl: 0s}
- {url: "http://shop.example.com/checkout/cart", bypass: true}
- {url: "http://shop.example.com/account", bypass: true}
