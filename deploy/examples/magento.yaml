# Magento 2 with Varnish selected as its page cache. It marks pages as public, and expects the proxy to tell customer
# groups, stores and currencies apart by the cookie X-Magento-Vary. Without it in the key, guests get a customer's prices.
# Pages that set a cookie are not stored, and Magento sets PHPSESSID on each page that uses the session, so few pages may
# be cached. Do not add strip_set_cookie: a customer's page could be stored for guests.
# This follows Magento's VCL. It was tried only with an imitation of the shop's headers, not with Magento itself.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  web: {url: "http://127.0.0.1:9000"}
hosts:
  - names: [shop.example.com]
    origin: web
    purge_from: [127.0.0.1] # the address of Magento
    cache:
      groups: [X-Magento-Tags]
      key: {cookies: [X-Magento-Vary]}
      freshness: [{types: [text/html], cache_control: no-cache}] # or browsers keep a purged page for a day
    rules:
      # To cache GraphQL, a proxy must compare X-Magento-Cache-Id in the request and the response, which edge cannot.
      - when: {path: [/**/customer/*, /**/checkout/*, "graphql*", health_check.php]}
        cache: {bypass: true}
      - when: {headers: [Authorization]}
        cache: {bypass: true}
