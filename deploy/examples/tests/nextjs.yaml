# edge check nextjs.yaml --expect tests/nextjs.yaml
# A page that claims a year is kept for ten seconds.
- {url: "http://www.example.com/", given: {Content-Type: text/html, Cache-Control: s-maxage=31536000}, ttl: 10s}
- {url: "http://www.example.com/", headers: {Cookie: "session=a"}, bypass: true}
- {url: "http://www.example.com/_next/static/a.js", headers: {Cookie: "session=a"}, origin: published, bypass: false}
