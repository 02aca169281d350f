# The image's default configuration: it serves every host from EDGE_ORIGIN. Ports are
# above 1024 because the program does not run as root.
node: ${EDGE_NODE:-edge}
data: ${EDGE_DATA:-/data}
server:
  http: [":8080"]
  https: [":8443"]
  # The published UDP port, if it differs. Browsers are sent there for HTTP/3.
  alt_svc_port: ${EDGE_ALT_SVC_PORT:-8443}
  access_log: {format: json}
# EDGE_ADMIN_LISTEN=:8081 lets a published port reach the dashboard and the API.
admin: {listen: "${EDGE_ADMIN_LISTEN:-127.0.0.1:8081}", public: true}
log: {format: json}
store:
  memory: {bytes: "${EDGE_MEMORY:-256MiB}"}
  disk:
    - {path: /data/cache, bytes: "${EDGE_DISK:-10GiB}"}
origins:
  # The origin receives this URL's host; EDGE_ORIGIN_HOST=client forwards the client's.
  web: {url: "${EDGE_ORIGIN}", host_from: "${EDGE_ORIGIN_HOST:-url}"}
hosts:
  - names: ["*"]
    origin: web
