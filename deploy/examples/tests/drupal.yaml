# edge check drupal.yaml --expect tests/drupal.yaml
# Guests get cached pages.
- {url: "http://www.example.com/node/1?utm_source=mail", target: /node/1, ttl: 2m}
# Members and private paths never do.
- {url: "http://www.example.com/node/1", headers: {Cookie: "SESS1=a"}, bypass: true}
- {url: "http://www.example.com/system/files/a.png", bypass: true}
# Static files are shared with members.
- {url: "http://www.example.com/a.css", headers: {Cookie: "SESS1=a"}, bypass: false}
- {url: "http://www.example.com/xmlrpc.php", status: 401}
