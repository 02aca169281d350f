# edge check wordpress-remote.yaml --expect tests/wordpress-remote.yaml
- {url: "http://www.example.com/a-title/?utm_source=mail", target: /a-title/, ttl: 1h}
# Members and one-time links bypass the cache, but styles do not.
- {url: "http://www.example.com/a-title/", headers: {Cookie: "wordpress_logged_in_1=a"}, bypass: true}
- {url: "http://www.example.com/blog/wp-login.php", bypass: true}
- {url: "http://www.example.com/wp-content/a.css", headers: {Cookie: "wordpress_logged_in_1=a"}, bypass: false}
