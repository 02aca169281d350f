# edge check wordpress.yaml --expect tests/wordpress.yaml
- {url: "http://www.example.com/a-title/", origin: web, ttl: 1h}
- {url: "http://www.example.com/a-title/", headers: {Cookie: "wordpress_logged_in_1=a"}, bypass: true}
- {url: "http://www.example.com/a.jpg", headers: {Accept: image/webp}, origin: webp}
# Secrets, uploaded scripts and paid downloads stay closed.
- {url: "http://www.example.com/.env", status: 403}
- {url: "http://www.example.com/wp-content/uploads/a.php", status: 403}
- {url: "http://www.example.com/wp-content/uploads/woocommerce_uploads/a.jpg", status: 403}
