# Shopware 6.7. It marks pages as public, and expects the proxy to tell customer groups and currencies apart by cookies.
# Without them in the key, guests get a customer's prices. Do not add strip_set_cookie: it would remove those cookies.
# This follows Shopware's VCL. It was tried only with an imitation of the shop's headers, not with Shopware itself.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  web: {url: "http://127.0.0.1:9000"}
hosts:
  - names: [shop.example.com]
    origin: web
    purge_from: [127.0.0.1] # the address of Shopware
    cache:
      groups: [xkey]
      key: {cookies: [sw-cache-hash, sw-currency, sw-states], headers: [sw-cache-hash]}
      no_store_headers: [sw-dynamic-cache-bypass] # the visitor's cookie is out of date
      freshness: [{types: [text/html], cache_control: no-cache}] # browsers and other caches ask each time
    rules:
      - when: {path: [/account/*, /checkout/*, /admin/*, /api/*]}
        cache: {bypass: true}
      - when: {headers: [Authorization]}
        cache: {bypass: true}
