# The examples of docs/reference/configuration.md: one for each key of hosts, origins and server.
#
#   to       the caption: one effect, in an operator's words
#   write    the keys to add to a host, to an origin or to server; their values in flow style
#   warning  how the example can share a personal page, or do other harm
#   shows    requests and their responses, in the notation of node/migration_guide_test.go.
#            TestKeyExamplesHaveTheirEffect sends them. They must fail without the example.

hosts[].names:
  to: Serve a domain and all its subdomains
  write: {names: [example.com, "*.example.com"]}
  shows: ["GET / | Host: example.com > 200", "GET / | Host: a.b.example.com > 200"]
hosts[].previews:
  to: Give each branch a published site, in a separate host for previews
  write: {names: ["*.preview.example.com"], origin: published, previews: true}
hosts[].client_ca:
  to: Admit only clients with a certificate from your CA (mTLS)
  write: {client_ca: /etc/edge/staff-ca.pem}
hosts[].origin:
  to: Send a path to another origin
  write: {routes: [{path: /api/*, origin: other}]}
  shows: ["GET /api/a > 200 | X-Origin: other", "GET /a > 200 | X-Origin: web"]
hosts[].purge_from:
  to: Let the cache plugin of your CMS send PURGE from its server
  write: {purge_from: [192.0.2.80]}
  shows:
    - "GET /a > 200"
    - "PURGE /a | X-Forwarded-For: 192.0.2.7 > 403"
    - "PURGE /a | X-Forwarded-For: 192.0.2.80 > 200"
    - "GET /a > 200 | Cache-Status: *stored"
hosts[].methods:
  to: Make a site read-only
  write: {methods: [GET]}
  shows: ["POST / > 405", "HEAD / > 200"]
hosts[].purge:
  to: Let a CI job send PURGE with a token, from any address
  write: {purge: true}
  shows: ["PURGE /a > 401"]
hosts[].idempotency_key:
  to: Retry a POST that has an Idempotency-Key, like a GET
  write: {idempotency_key: true}
  warning: The origin must recognise a repeated key, or it may take an order twice.
hosts[].body_bytes:
  to: Accept uploads of up to 2 GiB, like `client_max_body_size`
  write: {body_bytes: 2GiB}
hosts[].graphql:
  to: Cache the GraphQL results to which the origin gives a TTL
  write: {routes: [{path: /graphql, graphql: true}]}
  warning: If a header such as `Customer` identifies the user, list it in `cache.key.headers`, or users share results.
hosts[].upgrade:
  to: Let `kubectl exec` through, which upgrades to SPDY
  write: {upgrade: [SPDY/3.1]}
hosts[].response:
  to: Hide the server's software
  write: {response: {remove: [Server, X-Powered-By, Via]}}
  shows: ["GET / | Say: Server: Apache; X-Powered-By: PHP > 200 | !Server | !X-Powered-By | !Via"]

hosts[].hsts.max_age:
  to: Make browsers use only HTTPS for a year
  write: {hsts: {max_age: 365d}}
  shows:
    - "GET / | X-Forwarded-For: 192.0.2.7 | X-Forwarded-Proto: https > 200 | Strict-Transport-Security: max-age=31536000"
hosts[].hsts.subdomains:
  to: Require HTTPS on all subdomains too
  write: {hsts: {max_age: 365d, subdomains: true}}
  shows:
    - "GET / | X-Forwarded-For: 192.0.2.7 | X-Forwarded-Proto: https > 200 | Strict-Transport-Security: *includeSubDomains"
hosts[].hsts.preload:
  to: Send the header that the browsers' HSTS preload list requires
  write: {hsts: {max_age: 365d, subdomains: true, preload: true}}
  shows:
    - "GET / | X-Forwarded-For: 192.0.2.7 | X-Forwarded-Proto: https > 200 | Strict-Transport-Security: *preload"

hosts[].access.allow:
  to: Admit only your office's network
  write: {access: {allow: [192.0.2.0/24]}}
  shows: ["GET / | X-Forwarded-For: 192.0.2.7 > 200", "GET / | X-Forwarded-For: 198.51.100.1 > 403"]
hosts[].access.deny:
  to: Block an IP address for good
  write: {access: {deny: [198.51.100.66]}}
  shows: ["GET / > 200", "GET / | X-Forwarded-For: 198.51.100.66 > 403"]
hosts[].access.users:
  to: Require a password, with a hash from `htpasswd -nB alice`
  write: {access: {users: {alice: "${ALICE_HASH}"}}}
  shows: ["GET / > 401", "GET / | Authorization: ALICE > 200"]
hosts[].access.users_file:
  to: Require a password from an htpasswd file
  write: {access: {users_file: /etc/edge/htpasswd}}
  shows: ["GET / > 401", "GET / | Authorization: ALICE > 200"]
hosts[].access.realm:
  to: Name the protected area in the request for a password
  write: {access: {users_file: /etc/edge/htpasswd, realm: Staging}}
  shows: ['GET / > 401 | WWW-Authenticate: Basic realm="Staging"*']
hosts[].access.public:
  to: Exempt one path from the site's password
  write: {access: {users_file: /etc/edge/htpasswd}, routes: [{path: /healthz, access: {public: true}}]}
  shows: ["GET / > 401", "GET /healthz > 200"]

hosts[].access.rates[].key:
  to: Limit each network to 500 requests a second, against a bot that changes its address
  write: {access: {rates: [{key: prefix, requests: 500}]}}
hosts[].access.rates[].requests:
  to: Limit each client to 100 requests a second
  write: {access: {rates: [{requests: 100}]}}
hosts[].access.rates[].per:
  to: Allow each client one export an hour
  write: {routes: [{path: /export/*, access: {rates: [{requests: 1, per: 1h}]}}]}
  shows: ["GET /export/a > 200", "GET /export/b > 429", "GET /a > 200"]
hosts[].access.rates[].burst:
  to: Let a page load 200 files at once, but then only 10 a second
  write: {access: {rates: [{requests: 10, burst: 200}]}}

hosts[].access.signed.secrets:
  to: Accept links with the new or the old secret, during a rotation
  write: {access: {signed: {secrets: ["${NEW_SECRET}", "${OLD_SECRET}"]}}}
  shows: ["GET /a > 403"]
hosts[].access.signed.secret_file:
  to: Serve files only through links that expire
  write: {access: {signed: {secret_file: /etc/edge/links.secret}}}
  shows: ["GET /a > 403"]
hosts[].access.signed.text:
  to: Bind each link to the client's IP address
  write: {access: {signed: {secret_file: /etc/edge/links.secret, text: "{expires} {client} {host}{target}"}}}
hosts[].access.signed.hash:
  to: Accept links that your application signs with HMAC-SHA1
  write: {access: {signed: {secret_file: /etc/edge/links.secret, hash: hmac-sha1}}}
hosts[].access.signed.signature:
  to: Open a video's playlist and all its segments with one link
  write: {access: {signed: {secret_file: /etc/edge/links.secret, signature: path}}}
hosts[].access.signed.prefix:
  to: Let the links to a folder begin with `/token` instead of `/t`
  write: {access: {signed: {secret_file: /etc/edge/links.secret, signature: path, prefix: /token}}}
hosts[].access.signed.expires:
  to: Read the expiry from `?e=` instead of `?expires=`
  write: {access: {signed: {secret_file: /etc/edge/links.secret, expires: query.e}}}
hosts[].access.signed.cloudfront_keys:
  to: Keep the links that you signed for CloudFront working
  write: {access: {signed: {cloudfront_keys: {K2EXAMPLE: /etc/edge/cloudfront.pub}}}}

hosts[].access.ask.origin:
  to: Let a login service decide on each request, like `auth_request`
  write: {access: {ask: {origin: other}}}
  shows: ["GET /a > 200 | X-Origin: web", "GET /a | Say: :status: 401 > 401 | X-Origin: other"]
hosts[].access.ask.path:
  to: Ask the login service at `/verify`
  write: {access: {ask: {origin: other, path: /verify}}}
  shows: ["GET /a | Say: :status: 401 > 401 | saw GET /verify"]
hosts[].access.ask.copy:
  to: Tell the application who has logged in
  write: {access: {ask: {origin: other, copy: [Remote-User]}}}
  shows: ["GET /a | Say: Remote-User: ann > 200 | saw remote-user: ann"]

hosts[].grpc_web.allow:
  to: Let a web app on another name call your gRPC server
  write: {grpc_web: {allow: ["https://app.example.org"]}}
  shows:
    - "OPTIONS /a.B/C | Origin: https://app.example.org | Access-Control-Request-Method: POST | Access-Control-Request-Headers: x-grpc-web > 204 | Access-Control-Allow-Origin: https://app.example.org"
hosts[].grpc_web.credentials:
  to: Let a web app on another name send cookies with its calls
  write: {grpc_web: {allow: ["https://app.example.org"], credentials: true}}
  shows:
    - "OPTIONS /a.B/C | Origin: https://app.example.org | Access-Control-Request-Method: POST | Access-Control-Request-Headers: x-grpc-web > 204 | Access-Control-Allow-Credentials: true"

hosts[].events.share:
  to: Send one stream of live scores to all clients
  write: {routes: [{path: /scores, events: {share: true}}]}
  warning: If a header such as `Customer` identifies the user, list it in `cache.key.headers`, or users share a stream.
hosts[].events.replay:
  to: Keep more past events for clients that reconnect
  write: {routes: [{path: /scores, events: {share: true, replay: 1MiB}}]}
  warning: If a header such as `Customer` identifies the user, list it in `cache.key.headers`, or users share a stream.

hosts[].cache.bypass:
  to: Turn off caching for a whole site
  write: {cache: {bypass: true}}
  shows: ["GET / > 200", "GET / > 200 | Cache-Status: *fwd=bypass*"]
hosts[].cache.share:
  to: Let each node fetch from the origin itself, not through another node
  write: {cache: {share: false}}
hosts[].cache.stale_while_revalidate:
  to: Serve an expired page for a minute while edge refreshes it
  write: {cache: {stale_while_revalidate: 1m}}
  shows: ["GET / | Say: Cache-Control: max-age=1; Age: 2 > 200", "GET / > 200 | Cache-Status: *hit; ttl=-*"]
hosts[].cache.stale_if_error:
  to: Serve expired pages for a day while the origin is down
  write: {cache: {stale_if_error: 24h}}
  shows: ["GET / | Say: Cache-Control: max-age=1; Age: 2 > 200", "GET / | Say: :status: 500 > 200"]
hosts[].cache.max_bytes:
  to: Cache files of up to 5 GiB from an origin without range requests
  write: {cache: {max_bytes: 5GiB}}
hosts[].cache.request_directives:
  to: Let a hard refresh reach the origin
  write: {cache: {request_directives: true}}
  warning: Any client can then force a request to the origin.
  shows: ["GET / > 200", "GET / | Cache-Control: no-cache > 200 | Cache-Status: *fwd=*"]
hosts[].cache.strip_set_cookie:
  to: Cache files although the origin sets a cookie with each
  write: {routes: [{path: /assets/*, cache: {strip_set_cookie: true}}]}
  warning: A login on this path would fail.
  shows: ["GET /assets/a | Say: Set-Cookie: a=b > 200 | !Set-Cookie", "GET /assets/a > 200 | Cache-Status: *hit*"]
hosts[].cache.no_store_headers:
  to: Never cache a response that the application marks with a header
  write: {cache: {no_store_headers: [X-Logged-In]}}
  shows: ["GET / | Say: X-Logged-In: 1 > 200", "GET / > 200 | Cache-Status: *fwd=*"]
hosts[].cache.targets:
  to: Ignore the TTLs that the origin sends for another CDN
  write: {cache: {targets: []}}
  warning: If only such a header says `no-store` or `private`, edge may now share that page.
  shows: ["GET / | Say: CDN-Cache-Control: max-age=9000 > 200 | Cache-Status: *ttl=??; stored"]
hosts[].cache.vary:
  to: "Keep one copy for each language, if the origin sends `Vary: Accept-Language`"
  write: {cache: {vary: {Accept-Language: [en, de]}}}
  shows:
    - "GET / | Accept-Language: de-AT,de;q=0.9 | Say: Vary: Accept-Language > 200 | saw accept-language: de"
    - "GET / | Accept-Language: de-CH > 200 | Cache-Status: *hit*"
hosts[].cache.groups:
  to: Purge by the cache tags in Varnish's `xkey` header
  write: {cache: {groups: [xkey]}}
hosts[].cache.prefetch:
  to: Let Chromium load a cached page while its link is being pressed
  write: {cache: {prefetch: press}}
  shows: ["GET /.edge/prefetch.json > 200 | Content-Type: application/speculationrules+json"]
hosts[].cache.status_key:
  to: See in `Cache-Status` under which URL a response is cached
  write: {cache: {status_key: true}}
  shows: ["GET /a > 200 | Cache-Status: *key=*/a*"]

hosts[].cache.key.headers:
  to: Keep a copy for each API key
  write: {cache: {key: {headers: [X-API-Key]}}}
  shows:
    - "GET / | X-API-Key: a > 200"
    - "GET / | X-API-Key: b > 200 | saw x-api-key: b"
    - "GET / | X-API-Key: a > 200 | saw x-api-key: a | Cache-Status: *hit*"
hosts[].cache.key.cookies:
  to: Keep a copy for each user's session cookie
  write: {cache: {key: {cookies: [session]}}}
  shows:
    - "GET / | Cookie: session=a > 200"
    - "GET / | Cookie: session=b > 200 | saw cookie: session=b"
    - "GET / | Cookie: session=a > 200 | saw cookie: session=a | Cache-Status: *hit*"
hosts[].cache.key.only:
  to: Cache only the guests' version of the blog, by fetching it without cookies
  write: {routes: [{path: /blog/*, cache: {key: {only: true}}}]}
  shows: ["GET /blog/a | Cookie: session=a > 200 | unseen cookie"]
hosts[].cache.key.host:
  to: Let two names share one cached copy
  write: {names: [cdn1.example.com, cdn2.example.com], cache: {key: {host: false}}}
  shows: ["GET / | Host: cdn1.example.com > 200", "GET / | Host: cdn2.example.com > 200 | Cache-Status: *hit*"]

hosts[].cache.key.query.allow:
  to: Ignore the query string; the origin does not get it either
  write: {cache: {key: {query: {allow: []}}}}
  shows: ["GET /a?b > 200 | saw GET /a", "GET /a?c > 200 | Cache-Status: *hit*"]
hosts[].cache.key.query.deny:
  to: Ignore tracking parameters
  write: {cache: {key: {query: {deny: ["utm_*", fbclid, gclid]}}}}
  shows: ["GET /a?b=1&utm_source=mail > 200 | saw GET /a?b=1", "GET /a?b=1&gclid=2 > 200 | Cache-Status: *hit*"]
hosts[].cache.key.query.sort:
  to: Treat `?a=1&b=2` and `?b=2&a=1` as one URL
  write: {cache: {key: {query: {sort: true}}}}
  shows: ["GET /?a=1&b=2 > 200", "GET /?b=2&a=1 > 200 | Cache-Status: *hit*"]

hosts[].cache.freshness[].status:
  to: Cache permanent redirects for an hour, if they have no TTL
  write: {cache: {freshness: [{status: [301, 308], lifetime: 1h}]}}
  warning: If the origin redirects only guests in this way, members without a cookie or another credential get that redirect too.
  shows: ["GET / | Say: :status: 301; Location: /a; Cache-Control: > 301 | Cache-Status: *ttl=3???; stored"]
hosts[].cache.freshness[].types:
  to: Cache style sheets and fonts for a day, if they have no TTL
  write: {cache: {freshness: [{types: [text/css, "font/*"], lifetime: 24h}]}}
  shows:
    - "GET /a | Say: Cache-Control: ; Content-Type: font/woff2 > 200 | Cache-Status: *ttl=86???; stored"
    - "GET /b | Say: Cache-Control: ; Content-Type: text/html > 200 | Cache-Status: *no-freshness"
hosts[].cache.freshness[].lifetime:
  to: Cache a folder for an hour, unless the origin sets a TTL
  write: {routes: [{path: /assets/*, cache: {freshness: [{lifetime: 1h}]}}]}
  shows:
    - "GET /assets/a | Say: Cache-Control: > 200 | Cache-Status: *ttl=3???; stored"
    - "GET /assets/b > 200 | Cache-Status: *ttl=??; stored"
hosts[].cache.freshness[].max:
  to: Ask the origin again after a day at the latest
  write: {cache: {freshness: [{max: 24h}]}}
  shows:
    - "GET /a | Say: Cache-Control: max-age=31536000 > 200 | Cache-Status: *ttl=86???; stored"
    - "GET /b > 200 | Cache-Status: *ttl=??; stored"
hosts[].cache.freshness[].force:
  to: Cache a folder for a day, whatever TTL the origin sets
  write: {routes: [{path: /assets/*, cache: {freshness: [{lifetime: 24h, force: true}]}}]}
  shows: ["GET /assets/a > 200 | Cache-Status: *ttl=86???; stored"]
hosts[].cache.freshness[].ignore:
  to: Cache a folder although the origin says `private`
  write: {routes: [{path: /assets/*, cache: {freshness: [{ignore: [private]}]}}]}
  warning: Everybody gets a guest's copy, even of a page that the origin has marked as personal.
  shows: ["GET /assets/a | Say: Cache-Control: private, max-age=60 > 200", "GET /assets/a > 200 | Cache-Status: *hit*"]
hosts[].cache.freshness[].cache_control:
  to: Let browsers keep a folder's files for a year
  write: {routes: [{path: /assets/*, cache: {freshness: [{cache_control: max-age=31536000}]}}]}
  warning: Another cache in front of edge may share these files, so keep personal pages out of this folder.
  shows: ["GET /assets/a > 200 | Cache-Control: max-age=31536000 | Cache-Status: *ttl=??; stored"]

hosts[].cache.compress.codings:
  to: Turn off compression
  write: {cache: {compress: {codings: []}}}
  shows: ["GET / | Accept-Encoding: gzip | Test-Long: LONG > 200 | !Content-Encoding"]
hosts[].cache.compress.types:
  to: Compress only HTML and JSON
  write: {cache: {compress: {types: [text/html, application/json]}}}
  shows:
    - "GET /a | Accept-Encoding: gzip | Test-Long: LONG > 200 | !Content-Encoding"
    - "GET /b | Accept-Encoding: gzip | Test-Long: LONG | Say: Content-Type: text/html > 200 | Content-Encoding: gzip"
hosts[].cache.compress.min_bytes:
  to: Leave responses under 4 KiB uncompressed
  write: {cache: {compress: {min_bytes: 4KiB}}}
  shows: ["GET / | Accept-Encoding: gzip | Test-Long: LONG > 200 | !Content-Encoding"]
hosts[].cache.compress.passing:
  to: Compress search results, although they are not cached
  write: {routes: [{path: /search/*, cache: {compress: {passing: true}}}]}
  warning: These pages must contain no secret, such as a CSRF token.
  shows: ["GET /search/a | Accept-Encoding: gzip | Test-Long: LONG | Say: Cache-Control: no-store > 200 | Content-Encoding: gzip"]
hosts[].cache.compress.dictionary:
  to: Send returning visitors only the changes to a published script
  write:
    origin: published
    routes: [{path: /assets/*, cache: {compress: {dictionary: true}, freshness: [{cache_control: max-age=31536000}]}}]
  warning: Browsers then keep these files for a year, so each version needs a new name.

hosts[].cache.images.formats:
  to: Send WebP to browsers
  write: {cache: {images: {formats: [webp]}}}
  shows: ["GET /a.png | Say: Content-Type: image/png > 200 | Vary: Accept"]
hosts[].cache.images.widths:
  to: Shrink `/a.jpg?w=600` to 640 pixels
  write: {cache: {images: {widths: [320, 640]}}}
  shows: ["GET /a.jpg?w=600 > 200 | Cache-Status: *stored", "GET /a.jpg > 200 | Cache-Status: *hit*"]
hosts[].cache.images.height:
  to: Fit `/a.jpg?w=600&h=300` within 640 by 320 pixels
  write: {cache: {images: {widths: [320, 640], height: true}}}
  shows: ["GET /a.jpg?w=600&h=300 > 200 | Cache-Status: *stored", "GET /a.jpg > 200 | Cache-Status: *hit*"]
hosts[].cache.images.width_max:
  to: Shrink the files of cameras without changing the HTML
  write: {cache: {images: {formats: [webp], width_max: 1920}}}
hosts[].cache.images.quality:
  to: Keep more detail
  write: {cache: {images: {formats: [webp], quality: 90}}}

hosts[].rewrite.strip_prefix:
  to: Send `/shop/cart` to the origin as `/cart`
  write: {routes: [{path: /shop/*, rewrite: {strip_prefix: /shop}}]}
  shows: ["GET /shop/cart > 200 | saw GET /cart"]
hosts[].rewrite.add_prefix:
  to: Serve the site from the origin's folder `/site`
  write: {rewrite: {add_prefix: /site}}
  shows: ["GET /a > 200 | saw GET /site/a"]
hosts[].rewrite.to:
  to: Serve the pretty URL `/p/12` from `/page.php?id=12`
  write: {rules: [{when: {path: ["/p/#"]}, rewrite: {to: "/page.php?id={1}"}}]}
  shows: ["GET /p/12 > 200 | saw GET /page.php?id=12"]

hosts[].replace.texts:
  to: Correct links to the origin's own name in pages, like `sub_filter`
  write: {replace: {texts: {"http://app.internal": "{scheme}://{host}"}}}
  shows: ["GET / | Test-Link: http://app.internal/a | Say: Content-Type: text/html > 200 | saw test-link: http://www.example.com/a"]
hosts[].replace.types:
  to: Replace text in style sheets as well as in pages
  write: {replace: {texts: {"http://app.internal": "{scheme}://{host}"}, types: [text/html, text/css]}}
  shows: ["GET / | Test-Link: http://app.internal/a | Say: Content-Type: text/css > 200 | saw test-link: http://www.example.com/a"]

hosts[].request.set:
  to: Tell the origin the visitor's country
  write: {request: {set: {X-Country: "{country}"}}}
  shows: ["GET / | X-Forwarded-For: 85.214.0.1 | X-Country: JP > 200 | saw x-country: DE"]
hosts[].request.add:
  to: Add a value to a header, and keep the client's
  write: {request: {add: {X-Seen-By: edge}}}
  shows: ["GET / | X-Seen-By: app > 200 | saw x-seen-by: app, edge"]
hosts[].request.default:
  to: Choose an API version for clients that name none
  write: {request: {default: {X-Api-Version: "2"}}}
  warning: If responses depend on the header, also list it in `cache.key.headers`.
  shows: ["GET /a > 200 | saw x-api-version: 2", "GET /b | X-Api-Version: 1 > 200 | saw x-api-version: 1"]
hosts[].request.remove:
  to: Send no cookies to the origin for static files
  write: {routes: [{path: /assets/*, request: {remove: [Cookie]}}]}
  shows: ["GET /assets/a | Cookie: a=b > 200 | unseen cookie", "GET /a | Cookie: a=b > 200 | saw cookie: a=b"]

hosts[].fallback.origin:
  to: Use a backup origin while the main one fails
  write: {fallback: {origin: other}}
  shows: ["GET /a > 200 | X-Origin: web", "GET /b | Say: :abort: web > 200 | X-Origin: other"]
hosts[].fallback.origins:
  to: Try two backup origins in turn
  write: {fallback: {origins: [other, files]}}
  shows: ["GET /sorry.html | Say: :status: 503 > 200 | saw www/sorry.html"]
hosts[].fallback.statuses:
  to: Get the pages that the new site lacks from the old one
  write: {fallback: {origin: other, statuses: [404]}}
  warning: POST and other writes then go only to the old site.
  shows: ["GET /a | Say: :status: 404 > 404 | X-Origin: other", "POST /a > 200 | X-Origin: other"]
hosts[].fallback.rewrite:
  to: Get one fixed page from the backup origin, whatever the URL
  write: {fallback: {origin: files, rewrite: {to: /sorry.html}}}
  warning: "It is sent with status 200, unless you add `status: 503`."
  shows: ["GET /a | Say: :status: 503 > 200 | saw www/sorry.html"]
hosts[].fallback.page:
  to: Show your own page when the origin does not respond
  write: {fallback: {page: /var/www/sorry.html}}
  shows: ["GET /a | Say: :abort: web > 502 | saw www/sorry.html"]
hosts[].fallback.status:
  to: Send your error page with 503, instead of 502 or 504
  write: {fallback: {page: /var/www/sorry.html, status: 503}}
  shows: ["GET /a | Say: :abort: web > 503 | saw www/sorry.html"]
hosts[].fallback.pages:
  to: Show your own 404 page
  write: {fallback: {pages: {404: /var/www/404.html}}}
  shows: ["GET /a | Say: :status: 404 > 404 | saw www/404.html"]

hosts[].redirects[].scheme:
  to: Redirect HTTP to HTTPS
  write: {redirects: [{scheme: http, to: "https://{host}{target}"}]}
  shows: ["GET /a?b > 308 | Location: https://www.example.com/a?b"]
hosts[].redirects[].path:
  to: Redirect a folder that has moved
  write: {redirects: [{path: /blog/*, to: "/news/{1}?{query}"}]}
  shows: ["GET /blog/a/b?c > 308 | Location: /news/a/b?c", "GET /a > 200"]
hosts[].redirects[].to:
  to: Move a whole site to another domain
  write: {redirects: [{to: "https://www.example.org{target}"}]}
  shows: ["GET /a?b > 308 | Location: https://www.example.org/a?b"]
hosts[].redirects[].status:
  to: Redirect for a while, so that browsers do not remember it
  write: {redirects: [{path: /sale, to: /summer, status: 302}]}
  shows: ["GET /sale > 302 | Location: /summer"]

hosts[].redirects[].when.path:
  to: Refuse all requests for PHP files, on a site that has none
  write: {rules: [{when: {path: ["*.php"]}, respond: {status: 404}}]}
  shows: ["GET /a/wp-login.php > 404", "GET /a > 200"]
hosts[].redirects[].when.methods:
  to: Send writes to another origin
  write: {rules: [{when: {methods: [POST, PUT, PATCH, DELETE]}, origin: other}]}
  shows: ["POST / > 200 | X-Origin: other", "GET / > 200 | X-Origin: web"]
hosts[].redirects[].when.scheme:
  to: Refuse plain HTTP instead of redirecting it
  write: {rules: [{when: {scheme: http}, respond: {status: 403}}]}
  shows: ["GET / > 403", "GET / | X-Forwarded-For: 192.0.2.7 | X-Forwarded-Proto: https > 200"]
hosts[].redirects[].when.query:
  to: Do not cache URLs with the parameter `preview`
  write: {rules: [{when: {query: [preview]}, cache: {bypass: true}}]}
  shows: ["GET /?preview=1 > 200 | Cache-Status: *fwd=bypass*", "GET / > 200 | Cache-Status: *stored"]
hosts[].redirects[].when.headers:
  to: Block a bot by its User-Agent
  write: {rules: [{when: {headers: ["User-Agent=*GPTBot*"]}, respond: {status: 403}}]}
  shows: ["GET / > 200", "GET / | User-Agent: Mozilla (GPTBot/1.1) > 403"]
hosts[].redirects[].when.cookies:
  to: Send testers with a cookie to the new version (a canary)
  write: {rules: [{when: {cookies: [beta=1]}, origin: other}]}
  warning: Anybody can set that cookie.
  shows: ["GET / | Cookie: beta=1 > 200 | X-Origin: other", "GET / > 200 | X-Origin: web"]
hosts[].redirects[].when.clients:
  to: Let your office bypass the cache
  write: {rules: [{when: {clients: [192.0.2.0/24]}, cache: {bypass: true}}]}
  shows: ["GET / > 200 | Cache-Status: *stored", "GET / | X-Forwarded-For: 192.0.2.7 > 200 | Cache-Status: *fwd=bypass*"]
hosts[].redirects[].when.countries:
  to: Send visitors from Germany to the German home page
  write: {redirects: [{path: /, when: {countries: [DE]}, to: /de/, status: 302}]}
  shows: ["GET / > 200", "GET / | X-Forwarded-For: 85.214.0.1 > 302 | Location: /de/"]
hosts[].redirects[].when.percent:
  to: Give a new version of a script to 5 % of the clients
  write: {rules: [{when: {path: [/sdk/*], percent: 5}, rewrite: {to: "/canary/{1}"}}]}
  shows: ["GET /sdk/a.js > 200 | saw GET /sdk/a.js", "GET /sdk/a.js | X-Forwarded-For: 192.0.2.22 > 200 | saw GET /canary/a.js"]
hosts[].redirects[].when.ports:
  to: Send another port of `server.http` or `server.https` to another origin
  write: {rules: [{when: {ports: [8090]}, origin: other}]}
hosts[].redirects[].when.not:
  to: Show a "coming soon" text to everybody but your office
  write: {rules: [{when: {not: {clients: [192.0.2.0/24]}}, respond: {status: 503, text: Coming soon}}]}
  shows: ["GET / | X-Forwarded-For: 192.0.2.7 > 200", "GET / > 503 | Content-Length: 11"]

hosts[].routes[].path:
  to: Never cache a service worker
  write: {routes: [{path: /sw.js, cache: {freshness: [{lifetime: 0s, force: true, cache_control: no-cache}]}}]}
  shows: ["GET /sw.js > 200 | Cache-Control: no-cache", "GET /sw.js > 200 | Cache-Status: *fwd=*"]

hosts[].rules[].when:
  to: Force a download
  write: {rules: [{when: {path: ["*.pdf"]}, response: {set: {Content-Disposition: attachment}}}]}
  shows: ["GET /a/b.pdf > 200 | Content-Disposition: attachment", "GET /a > 200 | !Content-Disposition"]

hosts[].rules[].respond.status:
  to: Tell search engines that a folder is gone
  write: {rules: [{when: {path: [/forum/*]}, respond: {status: 410}}]}
  shows: ["GET /forum/a > 410"]
hosts[].rules[].respond.text:
  to: Show visitors their IP address
  write: {rules: [{when: {path: [/ip]}, respond: {text: "{client}\n"}}]}
  shows: ["GET /ip | X-Forwarded-For: 192.0.2.7 > 200 | saw 192.0.2.7"]
hosts[].rules[].respond.file:
  to: Serve one local file, without the origin
  write: {rules: [{when: {path: [/robots.txt]}, respond: {file: /var/www/robots.txt}}]}
  shows: ["GET /robots.txt > 200 | saw www/robots.txt | Content-Type: text/plain*"]
hosts[].rules[].respond.type:
  to: Answer with fixed JSON
  write: {rules: [{when: {path: [/ping]}, respond: {text: '{"ok": true}', type: application/json}}]}
  shows: ["GET /ping > 200 | Content-Type: application/json | Content-Length: 12"]

origins.NAME.url:
  to: Fetch from an application on this machine
  write: {url: "http://127.0.0.1:3000"}
origins.NAME.directory:
  to: Serve static files, instead of a `url`
  write: {directory: /var/www}
  shows: ["GET /robots.txt > 200 | saw www/robots.txt"]
origins.NAME.index:
  to: Serve `default.htm` for a folder
  write: {directory: /var/www, index: default.htm}
  shows: ["GET / > 200 | saw www/default.htm"]
origins.NAME.dotfiles:
  to: Serve files whose names begin with a dot
  write: {directory: /var/www, dotfiles: true}
  warning: That includes `.git` and `.env`.
  shows: ["GET /.env > 200 | saw www/.env"]
origins.NAME.cache_control:
  to: Let edge and browsers keep the files for an hour
  write: {directory: /var/www, cache_control: max-age=3600}
  shows: ["GET /robots.txt > 200 | Cache-Control: max-age=3600"]
origins.NAME.try:
  to: Serve `/about` from `about.html`, like `try_files`
  write: {try: ["{path}", "{path}.html"]}
  shows: ["GET /about | Say: :status: 404 > 404 | saw GET /about.html"]
origins.NAME.host:
  to: Send the origin a fixed Host header
  write: {host: shop.internal}
  shows: ["GET / > 200 | saw host: shop.internal"]
origins.NAME.host_from:
  to: Send the origin its own name, as a public bucket needs
  write: {host_from: url}
  shows: ["GET / > 200 | unseen host: www"]
origins.NAME.locations:
  to: Rewrite redirects to the origin's address, like `proxy_redirect`
  write: {locations: true}
  shows: ["GET / | Say: :status: 302; Location: ORIGIN/a > 302 | Location: /a"]
origins.NAME.server_name:
  to: Verify the certificate's name when `url` has an IP address
  write: {url: "https://192.0.2.80", server_name: origin.example.com}
origins.NAME.ca:
  to: Trust the origin's self-signed certificate
  write: {ca: /etc/edge/origin.pem}
origins.NAME.insecure:
  to: Accept any certificate, for a test
  write: {insecure: true}
  warning: Anyone on the path to the origin can then read and replace your pages.
origins.NAME.certificate:
  to: Prove to the origin that a request comes from edge (mTLS)
  write: {certificate: /etc/edge/client.pem, key: /etc/edge/client.key}
origins.NAME.key:
  to: Read the client certificate and its key from one file
  write: {certificate: /etc/edge/client.pem, key: /etc/edge/client.pem}
origins.NAME.protocol:
  to: Never use HTTP/2 to the origin
  write: {protocol: http/1.1}
origins.NAME.proxy_protocol:
  to: Pass the client's address to a server that expects the PROXY protocol
  write: {proxy_protocol: v2}
origins.NAME.policy:
  to: Use the endpoints in turn
  write: {policy: round-robin}
origins.NAME.slow_start:
  to: Give a restarted endpoint a minute to warm up
  write: {slow_start: 1m}
origins.NAME.concurrency:
  to: Let each node send a small origin at most 20 requests at once
  write: {concurrency: 20}
  warning: &held Open WebSockets, event streams and gRPC calls count too, and can block the site, unless you also set `lasting`.
origins.NAME.queue:
  to: Refuse requests for a full origin instead of letting them wait
  write: {concurrency: 20, queue: 0}
  warning: *held
origins.NAME.queue_timeout:
  to: Let requests for a full origin wait for up to 30 seconds
  write: {concurrency: 20, queue_timeout: 30s}
  warning: *held
origins.NAME.tickets:
  to: Serve visitors before crawlers when the origin is full
  write: {concurrency: 20, tickets: true}
origins.NAME.hash:
  to: Keep each IP address on one endpoint, like `ip_hash`
  write: {policy: maglev, hash: client}
origins.NAME.shield:
  to: Let the other PoPs of a cluster fetch through the PoP `fra`
  write: {shield: fra}
origins.NAME.connections:
  to: Let each node open at most 64 connections to an endpoint
  write: {connections: 64, protocol: http/1.1}
  warning: *held
origins.NAME.lasting:
  to: Let each node open at most 500 WebSockets, event streams and gRPC calls
  write: {lasting: 500}
origins.NAME.dial_timeout:
  to: Give up sooner on an endpoint that cannot be reached
  write: {dial_timeout: 1s}
origins.NAME.tls_timeout:
  to: Give up sooner on a TLS handshake that hangs
  write: {tls_timeout: 2s}
origins.NAME.timeout:
  to: Abort any response that takes over two minutes in all
  write: {timeout: 2m}
  warning: That includes long downloads and event streams.
origins.NAME.header_timeout:
  to: Wait five minutes for a slow page, instead of sending 504
  write: {header_timeout: 5m}
origins.NAME.events_header_timeout:
  to: Wait ten minutes for an event stream to begin
  write: {events_header_timeout: 10m}
origins.NAME.stall_timeout:
  to: Let a download pause for five minutes
  write: {stall_timeout: 5m}
origins.NAME.idle_timeout:
  to: Avoid 502s from an origin that closes idle connections after 2 seconds
  write: {idle_timeout: 1s}

origins.NAME.s3.region:
  to: Serve a private S3 bucket
  write:
    url: "https://my-bucket.s3.eu-west-1.amazonaws.com"
    s3: {region: eu-west-1, key: AKIAEXAMPLE, secret_file: /etc/edge/s3.secret}
  warning: Visitors can read every object in it.
origins.NAME.s3.key:
  to: Take the access key ID from the environment
  write: {s3: {region: eu-west-1, key: "${AWS_ACCESS_KEY_ID}", secret_file: /etc/edge/s3.secret}}
origins.NAME.s3.secret_file:
  to: Take the secret access key from a Docker secret
  write: {s3: {region: eu-west-1, key: AKIAEXAMPLE, secret_file: /run/secrets/s3}}
origins.NAME.s3.requester_pays:
  to: Read a bucket whose owner makes you pay for the downloads
  write: {s3: {region: eu-west-1, key: AKIAEXAMPLE, secret_file: /etc/edge/s3.secret, requester_pays: true}}

origins.NAME.endpoints[].address:
  to: Balance the load between two servers
  write: {endpoints: [{address: 10.0.0.1}, {address: 10.0.0.2}]}
origins.NAME.endpoints[].weight:
  to: Take a server out for maintenance
  write: {endpoints: [{address: 10.0.0.1}, {address: 10.0.0.2, weight: 0}]}
origins.NAME.endpoints[].priority:
  to: Use a standby only while the primary is down
  write: {endpoints: [{address: 10.0.0.1}, {address: 10.9.0.1, priority: 1}], health: {type: http}}

origins.NAME.discover.name:
  to: Balance the load between all addresses of a DNS name
  write: {discover: {name: app.internal}}
origins.NAME.discover.type:
  to: Take servers and their ports from SRV records
  write: {discover: {name: _https._tcp.app.internal, type: srv}}
origins.NAME.discover.resolvers:
  to: Ask Consul's DNS for the servers
  write: {discover: {name: app.service.consul, resolvers: ["127.0.0.1:8600"]}}
origins.NAME.discover.ttl_min:
  to: Look the name up at most every 10 seconds
  write: {discover: {name: app.internal, ttl_min: 10s}}
origins.NAME.discover.ttl_max:
  to: Notice new servers within 30 seconds, whatever the record's TTL
  write: {discover: {name: app.internal, ttl_max: 30s}}

origins.NAME.health.type:
  to: Check only that each endpoint accepts connections
  write: {health: {type: tcp}}
origins.NAME.health.port:
  to: Check a separate management port
  write: {health: {type: http, port: 9090}}
origins.NAME.health.path:
  to: Check the application's health page
  write: {health: {type: http, path: /healthz}}
origins.NAME.health.host:
  to: Check an application that accepts only the site's name
  write: {health: {type: http, host: www.example.com}}
origins.NAME.health.statuses:
  to: Count a redirect to the login page as healthy
  write: {health: {type: http, statuses: [200, 302]}}
origins.NAME.health.body:
  to: Require a text in the health page
  write: {health: {type: http, path: /healthz, body: database ok}}
origins.NAME.health.send:
  to: Check that Redis on the same server answers
  write: {health: {type: tcp, port: 6379, send: "PING\r\n", expect: +PONG}}
origins.NAME.health.expect:
  to: Require `up` anywhere in the reply of an agent on another port
  write: {health: {type: tcp, port: 9999, expect: up}}
origins.NAME.health.interval:
  to: Check only twice a minute
  write: {health: {type: http, interval: 30s}}
origins.NAME.health.timeout:
  to: Give a slow health page 4 seconds
  write: {health: {type: http, timeout: 4s}}
origins.NAME.health.rise:
  to: Bring an endpoint back only after five good checks
  write: {health: {type: http, rise: 5}}
origins.NAME.health.fall:
  to: Take an endpoint out at its first failed check
  write: {health: {type: http, fall: 1}}

origins.NAME.breaker.off:
  to: Turn off the circuit breaker
  write: {breaker: {off: true}}
origins.NAME.breaker.consecutive:
  to: Eject an endpoint after two failures in a row
  write: {breaker: {consecutive: 2}}
origins.NAME.breaker.ratio:
  to: Eject an endpoint that fails a fifth of its requests
  write: {breaker: {ratio: 20}}
origins.NAME.breaker.requests:
  to: Judge the failure ratio only after 100 requests
  write: {breaker: {requests: 100}}
origins.NAME.breaker.window:
  to: Measure the failure ratio over a minute, on a quiet site
  write: {breaker: {window: 1m}}
origins.NAME.breaker.open:
  to: Leave an ejected endpoint alone for about 10 seconds at first
  write: {breaker: {open: 10s}}
origins.NAME.breaker.open_max:
  to: Leave an endpoint that keeps failing alone for up to five minutes
  write: {breaker: {open_max: 5m}}
origins.NAME.breaker.trials:
  to: Test a recovering endpoint with only one request
  write: {breaker: {trials: 1}}
origins.NAME.breaker.open_share:
  to: Use all endpoints if more than half seem to be down
  write: {breaker: {open_share: 50}}

origins.NAME.affinity.cookie:
  to: Keep each visitor on one endpoint (sticky sessions)
  write: {affinity: {cookie: edge_server}}
  shows: ["POST / > 200 | Set-Cookie: edge_server=*"]
origins.NAME.affinity.header:
  to: Keep each tenant on one endpoint
  write: {affinity: {header: X-Tenant}}

origins.NAME.retries.off:
  to: Turn off retries
  write: {retries: {off: true}}
origins.NAME.retries.max:
  to: Retry only once
  write: {retries: {max: 1}}
origins.NAME.retries.statuses:
  to: Try another endpoint after a 500 too
  write: {retries: {statuses: [500, 502, 503, 504]}}
  warning: A client that can cause a 500 can then get an endpoint ejected, and move the site to its standby.
origins.NAME.retries.backoff:
  to: Retry without a pause
  write: {retries: {backoff: 0s}}
origins.NAME.retries.backoff_max:
  to: Retry up to five times, with pauses of at most 100 ms
  write: {retries: {max: 5, backoff_max: 100ms}}
origins.NAME.retries.retry_after_max:
  to: Wait and retry if the origin's Retry-After is at most 5 seconds
  write: {retries: {retry_after_max: 5s}}
origins.NAME.retries.budget:
  to: Let retries add only 5 % to the load of a failing origin
  write: {retries: {budget: 5}}
origins.NAME.retries.budget_min:
  to: Allow a quiet site 50 retries in 10 seconds
  write: {retries: {budget_min: 50}}
origins.NAME.retries.body_max:
  to: Retry a PUT with a body of up to 1 MiB
  write: {retries: {body_max: 1MiB}}

origins.NAME.hedging.enabled:
  to: Ask a second endpoint when the first is unusually slow
  write: {hedging: {enabled: true}}
origins.NAME.hedging.delay_min:
  to: Wait at least 200 ms before asking a second endpoint
  write: {hedging: {enabled: true, delay_min: 200ms}}

server.http:
  to: Listen on port 80, over IPv4 and IPv6
  write: {http: [":80"]}
server.unix_mode:
  to: Let every local user connect to a Unix socket
  write: {http: ["unix:/run/edge/http.sock"], unix_mode: "0666"}
server.https:
  to: Serve HTTPS on only one IPv4 and one IPv6 address
  write: {https: ["192.0.2.1:443", "[2001:db8::1]:443"]}
server.http3:
  to: Turn off HTTP/3 (QUIC)
  write: {http3: false}
server.early_data:
  to: Turn off 0-RTT for HTTP/3
  write: {early_data: false}
server.h2c:
  to: Accept gRPC or HTTP/2 without TLS
  write: {h2c: true}
server.extended_connect:
  to: Make browsers open WebSockets over HTTP/1.1
  write: {extended_connect: false}
server.bbr:
  to: Leave TCP's congestion control to the system; HTTP/3 then uses Reno
  write: {bbr: false}
server.alt_svc_port:
  to: Offer HTTP/3 from a container whose port 8443 is published as 443
  write: {https: [":8443"], alt_svc_port: 443}

server.proxy_protocol.trust:
  to: Get the client's real IP address from a TCP load balancer
  write: {proxy_protocol: {trust: [10.0.0.0/24]}}
  warning: &trusted Every machine in that network can claim any address, and so pass `access.allow`.

server.forwarded.trust:
  to: Get the client's real IP address from a proxy's X-Forwarded-For
  write: {forwarded: {trust: [10.0.0.0/24]}}
  warning: *trusted
server.forwarded.field:
  to: Get the client's real IP address from a proxy's X-Real-IP
  write: {forwarded: {trust: [10.0.0.0/24], field: X-Real-IP}}
  warning: The proxy must overwrite that header, or any client can claim any address.

server.tls.unknown:
  to: Refuse HTTPS for names without a certificate, so that scanners learn no name
  write: {tls: {unknown: refuse}}
server.tls.share:
  to: Keep this node out of the cluster's exchange of ACME keys
  write: {tls: {share: false}}

server.tls.certificates[].cert:
  to: Use a certificate that you already have
  write: {tls: {certificates: [{cert: /etc/edge/fullchain.pem, key: /etc/edge/privkey.pem}]}}
server.tls.certificates[].key:
  to: Use one file that has both chain and key, as for HAProxy
  write: {tls: {certificates: [{cert: /etc/edge/site.pem, key: /etc/edge/site.pem}]}}

server.tls.acme.names:
  to: Order a certificate only for the names that you list
  write: {tls: {acme: {names: [www.example.com]}}}
server.tls.acme.hosts:
  to: Get a certificate from Let's Encrypt for each host
  write: {tls: {acme: {hosts: true}}}
server.tls.acme.challenge:
  to: Get certificates without ports 80 and 443, for names in a zone under `dns`
  write: {tls: {acme: {hosts: true, challenge: dns}}}
server.tls.acme.delegate:
  to: Get a wildcard certificate through [a delegated zone](../guides/tls.md#a-wildcard-certificate)
  write: {tls: {acme: {names: ["*.example.com"], delegate: acme.example.com}}}
server.tls.acme.resolvers:
  to: Look up the delegation's CNAME at another resolver
  write: {tls: {acme: {names: ["*.example.com"], delegate: acme.example.com, resolvers: ["192.0.2.53:53"]}}}
server.tls.acme.email:
  to: Give the CA a contact address
  write: {tls: {acme: {hosts: true, email: ops@example.com}}}
server.tls.acme.ca:
  to: Try your setup with Let's Encrypt's staging CA
  write: {tls: {acme: {hosts: true, ca: "https://acme-staging-v02.api.letsencrypt.org/directory"}}}
server.tls.acme.ca_root:
  to: Order from your own CA, such as step-ca
  write: {tls: {acme: {hosts: true, ca: "https://ca.internal/acme/acme/directory", ca_root: /etc/edge/root.pem}}}

server.tls.acme.ask.origin:
  to: Get certificates for the customers' domains that your application approves
  write: {tls: {acme: {hosts: true, ask: {origin: web, path: /allowed}}}}
server.tls.acme.ask.path:
  to: Ask for the approval with a parameter of your own
  write: {tls: {acme: {hosts: true, ask: {origin: web, path: "/allowed?from=edge"}}}}

server.tls.acme.eab.key_id:
  to: Order from ZeroSSL, with your account there
  write: {tls: {acme: {hosts: true, ca: "https://acme.zerossl.com/v2/DV90", eab: {key_id: KEY-ID, secret_file: /etc/edge/eab.secret}}}}
server.tls.acme.eab.secret_file:
  to: Take the account's HMAC key from a Docker secret
  write: {tls: {acme: {hosts: true, ca: "https://acme.zerossl.com/v2/DV90", eab: {key_id: KEY-ID, secret_file: /run/secrets/eab}}}}

server.limits.header_bytes:
  to: Accept larger cookies, instead of sending 431
  write: {limits: {header_bytes: 64KiB}}
server.limits.header_fields:
  to: Refuse requests with more than 100 headers
  write: {limits: {header_fields: 100}}
server.limits.header_timeout:
  to: Drop clients sooner that send their headers slowly (Slowloris)
  write: {limits: {header_timeout: 5s}}
server.limits.idle_timeout:
  to: Keep idle connections open for longer than a load balancer in front does
  write: {limits: {idle_timeout: 11m}}
server.limits.stall_timeout:
  to: Let a client pause a download for five minutes
  write: {limits: {stall_timeout: 5m}}
server.limits.min_rate:
  to: Drop clients that transfer less than 1 KiB a second
  write: {limits: {min_rate: 1KiB}}
server.limits.connection_requests:
  to: Make clients reconnect after 1,000 requests, like `keepalive_requests`
  write: {limits: {connection_requests: 1000}}
server.limits.streams:
  to: Allow 256 requests at once on one connection
  write: {limits: {streams: 256}}
server.limits.handlers:
  to: Work on at most 1,000 misses and uncached requests at once
  write: {limits: {handlers: 1000}}
  warning: *held
server.limits.lasting:
  to: Allow at most 5,000 open WebSockets, event streams and gRPC calls
  write: {limits: {lasting: 5000}}
server.limits.body_bytes:
  to: Limit uploads to 10 MiB, unless a host sets its own limit
  write: {limits: {body_bytes: 10MiB}}
server.limits.connections:
  to: Accept at most 1,000 connections
  write: {limits: {connections: 1000}}
server.limits.connections_per_address:
  to: Let each address open 5,000 connections, as a load test needs
  write: {limits: {connections_per_address: 5000}}
server.limits.connections_per_prefix:
  to: Let each network open 20,000 connections, as a campus needs
  write: {limits: {connections_per_prefix: 20000}}
server.limits.prefix_ipv4:
  to: Count each IPv4 /16 as one network
  write: {limits: {prefix_ipv4: 16}}
server.limits.prefix_ipv6:
  to: Count each IPv6 /48 as one network
  write: {limits: {prefix_ipv6: 48}}
server.limits.handshakes:
  to: Allow at most 1,000 unfinished TLS handshakes
  write: {limits: {handshakes: 1000}}
server.limits.handshake_rate:
  to: Begin at most 500 TLS handshakes a second, on a slow CPU
  write: {limits: {handshake_rate: 500}}
server.limits.handshake_rate_per_prefix:
  to: Let each network make 2,000 TLS handshakes a second, as a load test needs
  write: {limits: {handshake_rate_per_prefix: 2000}}
server.limits.bandwidth:
  to: Turn some new visitors away while an uplink of 1 Gbit/s is full
  write: {limits: {bandwidth: 1Gbit}}
server.limits.drain_delay:
  to: Keep serving for 25 seconds after a stop, until DNS has moved the clients
  write: {limits: {drain_delay: 25s}}
server.limits.drain_timeout:
  to: Give downloads a minute to finish when the node stops
  write: {limits: {drain_timeout: 1m}}
server.limits.restart_timeout:
  to: Let downloads finish for four hours after `edge restart`
  write: {limits: {restart_timeout: 4h}}

server.access_log.format:
  to: Turn off the access log
  write: {access_log: {format: "off"}}
server.access_log.path:
  to: Write the access log to a file
  write: {access_log: {path: /var/log/edge/access.log}}
server.access_log.send[].origin:
  to: Send the access log to a bucket or a collector
  write: {access_log: {send: [{origin: other}]}}
server.access_log.send[].path:
  to: Post it to a collector's path
  write: {access_log: {send: [{origin: other, path: /ingest}]}}
server.access_log.send[].headers:
  to: Give the collector a token
  write: {access_log: {send: [{origin: other, headers: {Authorization: "Bearer ${NEW_SECRET}"}}]}}
