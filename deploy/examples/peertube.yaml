# PeerTube. The client, images and videos come from disk, else from the application, which
# also authorizes uploads. Unlike nginx, edge does not limit download speed.
server:
  http: [":80"] # https: docs/guides/tls.md
origins:
  app: {url: "http://127.0.0.1:9000", header_timeout: 10m}
  app_client: {url: "http://127.0.0.1:9000/client"}
  storage: {directory: /var/www/peertube/storage}
  images: {directory: /var/www/peertube/storage, cache_control: "public, max-age=7200"}
  client: {directory: /var/www/peertube/peertube-latest/client/dist, cache_control: &year "public, max-age=31536000, immutable"}
  overrides: {directory: /var/www/peertube/storage/client-overrides, cache_control: *year}
hosts:
  - names: [www.example.com]
    origin: app
    body_bytes: 100KiB
    request: {set: {X-Real-IP: "{client}"}}
    routes:
      - path: /api/v1/users/me/avatar/pick
        methods: [POST, HEAD]
        access: &login {ask: {origin: app, path: /check-auth}}
        body_bytes: 2MiB
        response: {set: {X-File-Maximum-Size: 2M}}
      - path: /api/v1/videos/upload
        methods: [POST, HEAD]
        access: *login
        body_bytes: 8GiB
        response: {set: {X-File-Maximum-Size: 8G}}
    rules:
      - when: {path: [/check-auth]}
        respond: {status: 404}
      - when: {path: [/client/**.js, /client/**.css, /client/**.png, /client/**.svg, /client/**.woff2, /client/**.woff, /client/**.ttf]}
        origin: client
        rewrite: {strip_prefix: /client}
      - when: {path: [/client/assets/images/logo.svg, /client/assets/images/favicon.png, "/client/assets/images/icons/icon-#x#.png"]}
        origin: overrides
        fallback: {statuses: [404], origins: [client, app_client]}
      # Private videos are in folders named "private". The application checks a token for each request.
      - when: &private {path: [private]}
        cache: {bypass: true}
      # Only these folders: the storage also has logs and private files.
      - when:
          path: &media [/static/thumbnails/*, /static/avatars/*, /static/webseed/*, /static/redundancy/*, /static/streaming-playlists/*]
          not: *private
        origin: storage
        rewrite: {strip_prefix: /static}
        fallback: {statuses: [404], origins: [app]}
        response:
          set:
            Access-Control-Allow-Origin: "*"
            Access-Control-Allow-Methods: GET, OPTIONS
            Access-Control-Allow-Headers: Range, If-Modified-Since, Cache-Control, Content-Type, X-Requested-With
      - when: {path: [/static/thumbnails/*, /static/avatars/*], not: *private}
        origin: images
      - when: {path: [/static/webseed/*], not: *private}
        rewrite: {to: "/videos/{1}"}
      - when: {path: *media, methods: [OPTIONS], not: *private}
        respond: {status: 204}
        response: {set: {Access-Control-Max-Age: "1728000"}}
