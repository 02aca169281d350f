# MediaWiki on another machine. It sets the TTLs and purges edited pages. Guests share pages, whatever other
# cookies they have. In LocalSettings.php:
#   $wgUseCdn = true;
#   $wgCdnServers = ['192.0.2.1:80'];              # any one node, with its port
#   $wgCdnServersNoPurge = ['192.0.2.0/24'];       # all nodes
#   $wgInternalServer = 'http://wiki.example.com'; # if $wgServer is https
# MediaWiki does not purge a page's other URLs, such as those with ?utm_source=. They can show an edited or deleted
# page's old text for an hour. To remove it at once: edge purge --host wiki.example.com
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  web: {url: "http://127.0.0.1:9000"}
hosts:
  - names: [wiki.example.com]
    origin: web
    purge_from: [127.0.0.1] # the address of MediaWiki
    cache: {key: {only: true}} # pages for the cache are fetched without cookies
    rules:
      - when: {cookies: ["*_session", "*Token"], not: {path: [/load.php, /resources/*, /images/*]}}
        cache: {bypass: true}
      # Links in mails work once, so they must not be fetched without cookies first. Add your language's word for Special.
      - when: {path: ["Special:*", "Special%3A*"]}
        cache: {bypass: true}
      - when: {query: ["title=Special:*"]}
        cache: {bypass: true}
      - when: {headers: [Authorization]}
        cache: {bypass: true}
