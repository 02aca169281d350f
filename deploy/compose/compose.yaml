# Three nodes with DNS in three simulated locations, and an origin, on one machine.
# See README.md. Works with Compose v1 (1.27 or later) and v2.
#
# The token and the secret are for this demonstration, whose ports are published only
# on loopback. For production, see docs/guides/production.md.

x-edge: &edge
  image: edge
  build:
    context: ../..
    target: edge
    args: {GO_IMAGE: "${GO_IMAGE:-golang:1.27}"}
  restart: unless-stopped
  stop_grace_period: 90s
  depends_on: [origin]
  volumes:
    - ./edge.yaml:/etc/edge/edge.yaml:ro
    - ./places.txt:/etc/edge/places.txt:ro

x-environment: &environment
  EDGE_DATA: /data
  EDGE_ORIGIN: http://origin:9000
  # The hash of the token "edge-demonstration-on-loopback-only".
  EDGE_TOKEN_SHA256: ${EDGE_TOKEN_SHA256:-ca716b863ca0f91ba7e735e92768ad10a5ae71be04bc93eb89e0016494e482e1}
  EDGE_TOKEN: ${EDGE_TOKEN:-edge-demonstration-on-loopback-only}
  EDGE_SECRET: ${EDGE_SECRET:-a secret of this demonstration alone}

services:
  origin:
    image: edge-origin
    build:
      context: ../..
      target: origin
      args: {GO_IMAGE: "${GO_IMAGE:-golang:1.27}"}
    restart: unless-stopped
    networks: {cdn: {ipv4_address: 172.30.250.2}}

  fra:
    <<: *edge
    environment: {<<: *environment, EDGE_NODE: fra, EDGE_LAT: "50.1", EDGE_LON: "8.7", EDGE_ADDRESS: 172.30.250.11}
    ports: ["127.0.0.1:8080:8080", "127.0.0.1:8443:8443", "127.0.0.1:8443:8443/udp", "127.0.0.1:8081:8081", "127.0.0.1:5300:5353", "127.0.0.1:5300:5353/udp"]
    networks: {cdn: {ipv4_address: 172.30.250.11}}

  iad:
    <<: *edge
    environment: {<<: *environment, EDGE_NODE: iad, EDGE_LAT: "38.9", EDGE_LON: "-77.5", EDGE_ADDRESS: 172.30.250.12}
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:8083:8081"]
    networks: {cdn: {ipv4_address: 172.30.250.12}}

  sin:
    <<: *edge
    environment: {<<: *environment, EDGE_NODE: sin, EDGE_LAT: "1.4", EDGE_LON: "104.0", EDGE_ADDRESS: 172.30.250.13}
    ports: ["127.0.0.1:8084:8080", "127.0.0.1:8085:8081"]
    networks: {cdn: {ipv4_address: 172.30.250.13}}

networks:
  cdn:
    ipam: {config: [{subnet: 172.30.250.0/24}]}
