# WordPress on this machine; wordpress-remote.yaml is shorter, and needs none of its files.
# Static files come from disk; a web server with PHP generates the pages. They are cached
# for an hour, except with a query and for visitors who are logged in or have commented. If a
# plugin has a session cookie of its own, add it to the rule with `cookies`.
#
# WordPress deletes with a POST and X-HTTP-Method-Override, so a list of `methods` needs DELETE too.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  web: {url: "http://127.0.0.1:9000"}
  files: {directory: /var/www/wordpress}
  webp: {directory: /var/www/wordpress, try: ["{path}.webp", "{path}"]}
hosts:
  - names: [www.example.com]
    origin: web
    methods: [GET, POST, PUT, PATCH, DELETE, OPTIONS]
    purge_from: [127.0.0.1] # the address of WordPress, for a purge plugin
    cache:
      key: {only: true} # pages for the cache are fetched without cookies
      freshness:
        - {status: [200, 301], lifetime: 1h, force: true}
      stale_if_error: 24h
    response:
      set:
        X-Frame-Options: SAMEORIGIN
        X-Content-Type-Options: nosniff
        X-Xss-Protection: "1; mode=block"
        X-Cache: "{cache}"
    rules:
      - when: # not for PURGE, because plugins purge "/.*"
          path: [".*", "/**/uploads/**.php/*", "/**/files/**.php/*"]
          methods: [GET, POST, PUT, PATCH, DELETE, OPTIONS]
          not: {path: [/.well-known/*]}
        respond: {status: 403}
      # edge does not read .htaccess, so list each folder that a plugin protects with such a file.
      # These have the paid downloads of WooCommerce and Easy Digital Downloads.
      - when: {path: [woocommerce_uploads]}
        respond: {status: 403}
      - when: # the plugin leaves these types open, because the folder also has the products' pictures
          path: [/**/uploads/edd/*, "/**/uploads/sites/#/edd/*"]
          not: {path: [/**.jpg, /**.jpeg, /**.png, /**.gif, /**.webp, /**.mp3, /**.ogg]}
        respond: {status: 403}
      - when: {path: [wp-admin, wp-json, "wp-*.php", xmlrpc.php, index.php, feed, "sitemap*.xml", cart, checkout, my-account]}
        cache: {bypass: true}
      - when: {query: ["*"]}
        cache: {bypass: true}
      - when: {cookies: ["comment_author*", "wordpress_logged_in*", wordpress_no_cache, "wp-postpass*", "*_items_in_cart", "wp_woocommerce_session*", PHPSESSID]}
        cache: {bypass: true}
      - when: {headers: [Authorization]}
        cache: {bypass: true}
      # Name the extensions that are read from disk: the directory also has the PHP sources.
      - when: {path: [/**.css, /**.js, /**.jpg, /**.jpeg, /**.png, /**.gif, /**.svg, /**.webp, /**.ico, /**.mp4, /**.webm, /**.ttf, /**.woff, /**.woff2]}
        origin: files
        cache: {bypass: false, freshness: [{lifetime: 1m, cache_control: max-age=31536000}]}
      - when: {path: [/**.html, /**.xml, /**.json]}
        origin: files
        fallback: {statuses: [404], origins: [web]}
        cache: {freshness: [{cache_control: max-age=0}]}
      - when: {path: [/**.rss, /**.atom]}
        origin: files
        cache: {freshness: [{cache_control: max-age=3600}]}
      - when: {path: [/**.ttf, /**.woff, /**.woff2]}
        response: {set: {Access-Control-Allow-Origin: "*"}}
      - when: {path: &photos [/**.jpg, /**.jpeg, /**.png]}
        response: {add: {Vary: Accept}}
      - when: {path: *photos, headers: ["Accept=*webp*"]}
        origin: webp
