package node

// effect is what a change of configuration does to a response that is already stored.
type effect int

const (
	staysAHit     effect = iota // it applies at once, and a hit stays one
	refetches                   // it applies at once, because requests no longer use the stored response
	awaitsPurge                 // the stored response keeps the old settings
	isNotObserved               // it applies at once, but the request of the case shows no difference
)

// A warmCase is one change of one host.
type warmCase struct {
	key           string // its path, from host or origin
	before, after string // settings of the host, or of its origin if key says so
	effect        effect
	request       string // default: GET /page
	stored        string // an earlier request, if it differs
}

const (
	sayNoTTL     = " | Say: Cache-Control:"
	sayMissing   = " | Say: status: 404"
	wantsGzip    = "GET /page | Accept-Encoding: gzip | Pad: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
	hourTTL      = "freshness: [{lifetime: 1h}]"
	serverOrigin = `url: "WEB"`
	fileOrigin   = "directory: FILES, cache_control: max-age=3600"
)

var warmCases = []warmCase{
	{key: "host.origin", before: "origin: web", after: "origin: api", effect: awaitsPurge},
	{key: "host.origin", before: "origin: web", after: "origin: twin", effect: isNotObserved},
	{key: "host.methods", after: "methods: [POST]"},
	{key: "host.hsts.max_age", after: "hsts: {max_age: 1h}", effect: isNotObserved},
	{key: "host.access.deny", after: "access: {deny: [127.0.0.1]}"},
	{key: "host.access.users", after: `access: {users: {alice: "` + aliceHash + `"}}`},
	{key: "host.access.rates.requests", after: "access: {rates: [{requests: 1000}]}", effect: isNotObserved},
	{key: "host.access.signed.secrets", after: "access: {signed: {secrets: [only for these links]}}"},
	{key: "host.access.ask.origin", after: "access: {ask: {origin: refusing, path: /verify}}"},
	{key: "host.grpc_web.allow", after: `grpc_web: {allow: ["https://a.test"]}`, effect: isNotObserved},
	{key: "host.events.share", after: "events: {share: true}", effect: isNotObserved},
	{key: "host.redirects.to", after: "redirects: [{path: /page, to: /other}]"},
	{
		key: "host.redirects.when.query", request: "GET /page?b",
		before: "redirects: [{when: {query: [a]}, to: /other}]", after: "redirects: [{when: {query: [b]}, to: /other}]",
	},
	{key: "host.redirects.when.not.query", after: "redirects: [{when: {not: {query: [a]}}, to: /other}]"},
	{key: "host.response.set", after: "response: {set: {X-New: 1}}"},
	{key: "host.request.set", after: "request: {set: {X-New: 1}}", effect: awaitsPurge},
	{
		key: "host.request.remove", after: "request: {remove: [Theme]}",
		effect: awaitsPurge, stored: "GET /page | Theme: dark",
	},
	{key: "host.rewrite.add_prefix", after: "rewrite: {add_prefix: /v2}", effect: awaitsPurge},
	{key: "host.replace.texts", after: "replace: {texts: {page: leaf}, types: [text/plain]}", effect: awaitsPurge},
	{
		key: "host.fallback.pages", after: "fallback: {pages: {404: FILES/a.html}}",
		effect: awaitsPurge, request: "GET /page" + sayMissing,
	},
	{
		key: "host.fallback.origins", after: "fallback: {origins: [files], statuses: [404]}", effect: awaitsPurge,
		request: "GET /a.html" + sayMissing,
	},
	{
		key: "host.fallback.rewrite.to", effect: awaitsPurge, request: "GET /a.html" + sayMissing,
		before: "fallback: {origins: [files], statuses: [404]}",
		after:  "fallback: {origins: [files], statuses: [404], rewrite: {to: /index.html}}",
	},

	{
		key: "host.cache.bypass", after: "rules: [{when: {cookies: [s]}, cache: {bypass: true}}]", effect: refetches,
		stored: "GET /page | Cookie: s=ann" + sayPublic,
	},
	{key: "host.cache.share", after: "cache: {share: false}", effect: isNotObserved},
	{key: "host.cache.max_bytes", after: "cache: {max_bytes: 1MiB}", effect: isNotObserved},
	{key: "host.cache.prefetch", after: "cache: {prefetch: press}", request: "GET /.edge/prefetch.json"},
	{key: "host.cache.status_key", after: "cache: {status_key: true}"},
	{
		key: "host.cache.request_directives", after: "cache: {request_directives: true}", effect: refetches,
		request: "GET /page | Cache-Control: no-cache",
	},
	{key: "host.cache.stale_if_error", after: "cache: {stale_if_error: 1h}", effect: awaitsPurge},
	{key: "host.cache.stale_while_revalidate", after: "cache: {stale_while_revalidate: 1h}", effect: awaitsPurge},
	{
		key: "host.cache.groups", after: "cache: {groups: [xkey]}",
		effect: awaitsPurge, request: "GET /page | Say: xkey: news",
	},
	{key: "host.cache.no_store_headers", after: "cache: {no_store_headers: [X-Origin]}", effect: awaitsPurge},
	{
		key: "host.cache.strip_set_cookie", before: "cache: {strip_set_cookie: true}", effect: awaitsPurge,
		request: "GET /page | Say: Set-Cookie: a=1",
	},
	{
		key: "host.cache.targets", after: "cache: {targets: [X-Control]}",
		effect: awaitsPurge, request: "GET /page | Say: X-Control: no-store",
	},
	{
		key: "host.cache.vary", after: "cache: {vary: {Accept-Language: [de]}}", effect: refetches,
		request: "GET /page | Accept-Language: de-CH | Say: Vary: Accept-Language",
	},
	{
		key: "host.cache.freshness.lifetime", effect: awaitsPurge, request: "GET /page" + sayNoTTL,
		before: "cache: {" + hourTTL + "}", after: "cache: {freshness: [{lifetime: 5h}]}",
	},
	{key: "host.cache.freshness.max", effect: awaitsPurge, after: "cache: {freshness: [{max: 10s}]}"},
	{
		key: "host.cache.freshness.ignore", before: "cache: {freshness: [{ignore: [private]}]}", effect: awaitsPurge,
		request: "GET /page | Say: Cache-Control: private, max-age=3600",
	},
	{
		key: "host.cache.key.only", after: "cache: {key: {only: true}}",
		effect: refetches, stored: "GET /page | Cookie: s=ann" + sayPublic,
	},
	{
		key: "host.cache.key.cookies", after: `cache: {key: {cookies: ["s*"]}}`,
		effect: refetches, stored: "GET /page | Cookie: s=ann" + sayPublic,
	},
	{
		key: "host.cache.key.headers", after: "cache: {key: {headers: [Theme]}}",
		effect: refetches, stored: "GET /page | Theme: dark",
	},
	{
		key: "host.cache.key.host", after: "cache: {key: {host: false}}",
		effect: refetches, stored: "GET /page | Theme: dark",
	},
	{
		key: "host.cache.key.query.deny", after: "cache: {key: {query: {deny: [a]}}}",
		effect: refetches, request: "GET /page?a=1&b=2",
	},

	{
		key: "host.cache.compress.codings", effect: awaitsPurge, request: wantsGzip,
		before: "cache: {compress: {min_bytes: 1, codings: []}}", after: "cache: {compress: {min_bytes: 1}}",
	},
	{
		key: "host.cache.compress.types", effect: awaitsPurge, request: wantsGzip,
		before: "cache: {compress: {min_bytes: 1, types: [text/css]}}", after: "cache: {compress: {min_bytes: 1}}",
	},
	{
		key: "host.cache.compress.min_bytes", after: "cache: {compress: {min_bytes: 1}}",
		effect: awaitsPurge, request: wantsGzip,
	},
	{
		key: "host.cache.compress.passing", request: wantsGzip + " | Say: Cache-Control: no-store",
		before: "cache: {compress: {min_bytes: 1}}", after: "cache: {compress: {min_bytes: 1, passing: true}}",
	},
	{key: "host.cache.images.formats", after: "cache: {images: {formats: [webp]}}", effect: isNotObserved},
	{key: "host.cache.images.widths", after: "cache: {images: {widths: [320]}}", request: "GET /a.jpg?w=1", effect: refetches},
	{
		key: "host.cache.images.height", request: "GET /a.jpg?h=1", effect: refetches,
		before: "cache: {images: {widths: [320]}}", after: "cache: {images: {widths: [320], height: true}}",
	},
	{key: "host.cache.compress.dictionary", after: "cache: {compress: {dictionary: true}}", effect: isNotObserved},

	{key: "host.routes.response.set", after: "routes: [{path: /page, response: {set: {X-New: 1}}}]"},
	{key: "host.routes.access.deny", after: "routes: [{path: /page, access: {deny: [127.0.0.1]}}]"},
	{key: "host.routes.rewrite.to", after: "routes: [{path: /page, rewrite: {to: /other}}]", effect: awaitsPurge},
	{
		key: "host.routes.path", effect: awaitsPurge,
		before: "routes: [{path: /other, origin: api}]", after: "routes: [{path: /page, origin: api}]",
	},
	{key: "host.rules.respond.status", after: "rules: [{when: {path: [/page]}, respond: {status: 410}}]"},
	{key: "host.rules.response.set", after: "rules: [{when: {path: [/page]}, response: {set: {X-New: 1}}}]"},
	{
		key: "host.rules.request.set", after: "rules: [{when: {path: [/page]}, request: {set: {X-New: 1}}}]",
		effect: awaitsPurge,
	},
	{
		key: "host.rules.when.path", effect: awaitsPurge,
		before: "rules: [{when: {path: [/other]}, origin: api}]", after: "rules: [{when: {path: [/page]}, origin: api}]",
	},
	{
		key: "host.rules.when.not.path", effect: awaitsPurge,
		before: "rules: [{when: {not: {path: [/page]}}, origin: api}]", after: "rules: [{when: {not: {path: [/other]}}, origin: api}]",
	},

	{key: "origin.url", before: serverOrigin, after: `url: "API"`, effect: awaitsPurge},
	{key: "origin.host", before: serverOrigin, after: serverOrigin + ", host: inner.test", effect: awaitsPurge},
	{key: "origin.host_from", before: serverOrigin, after: serverOrigin + ", host_from: url", effect: awaitsPurge},
	{
		key: "origin.locations", effect: awaitsPurge, request: "GET /page | Say: status: 301;Location: http://inner.test/new",
		before: serverOrigin + ", host: inner.test", after: serverOrigin + ", host: inner.test, locations: true",
	},
	{key: "origin.try", before: serverOrigin, after: serverOrigin + `, try: ["{path}.html"]`, effect: awaitsPurge},
	{
		key: "origin.directory", before: fileOrigin, after: "directory: FILES/new, cache_control: max-age=3600",
		effect: awaitsPurge, request: "GET /",
	},
	{
		key: "origin.index", before: fileOrigin, after: fileOrigin + ", index: a.html",
		effect: awaitsPurge, request: "GET /",
	},
	{
		key: "origin.dotfiles", before: fileOrigin + ", dotfiles: true", after: fileOrigin,
		effect: awaitsPurge, request: "GET /.env",
	},
	{key: "origin.cache_control", before: fileOrigin, after: fileOrigin + "0", effect: awaitsPurge, request: "GET /"},
	{
		key: "origin.endpoints.address", before: serverOrigin, after: serverOrigin + `, endpoints: [{address: "ADDRESS"}]`,
		effect: awaitsPurge,
	},
	{
		key: "origin.header_timeout", before: serverOrigin, after: serverOrigin + ", header_timeout: 2m",
		effect: isNotObserved,
	},
	{
		key: "origin.health.type", before: serverOrigin, after: serverOrigin + ", health: {type: tcp, timeout: 1m, interval: 1m}",
		effect: isNotObserved,
	},
	{
		key: "origin.breaker.off", before: serverOrigin, after: serverOrigin + ", breaker: {off: true}",
		effect: isNotObserved,
	},
	{
		key: "origin.affinity.header", before: serverOrigin, after: serverOrigin + ", affinity: {header: X-Session}",
		effect: isNotObserved,
	},
	{
		key: "origin.retries.off", before: serverOrigin, after: serverOrigin + ", retries: {off: true}",
		effect: isNotObserved,
	},
	{
		key: "origin.hedging.enabled", before: serverOrigin, after: serverOrigin + ", hedging: {enabled: true}",
		effect: isNotObserved,
	},
	{
		key: "origin.s3.key", effect: isNotObserved,
		before: serverOrigin + ", s3: {region: r, key: OLD, secret_file: FILES/.env}",
		after:  serverOrigin + ", s3: {region: r, key: NEW, secret_file: FILES/.env}",
	},
}
