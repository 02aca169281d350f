# edge check lemmy.yaml --expect tests/lemmy.yaml
# Browsers get the interface, and other servers the API.
- {url: "http://www.example.com/post/1", origin: ui}
- {url: "http://www.example.com/post/1", headers: {Accept: application/activity+json}, origin: api}
- {url: "http://www.example.com/inbox", method: POST, origin: api}
- {url: "http://www.example.com/post/1", headers: {Cookie: "jwt=a"}, bypass: true}
- {url: "http://www.example.com/post/1/?a=b", status: 301, location: "/post/1?a=b"}
