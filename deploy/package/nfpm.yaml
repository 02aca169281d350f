# What nFPM makes packages of; tools/package.sh fills in the names in braces.
name: edge
arch: ${ARCH}
platform: linux
version: "${VERSION}"
version_schema: none
section: httpd
maintainer: the edge authors <edge@example.com>
description: |
  Caching node of a CDN
  Serves HTTP/1.1, HTTP/2 and HTTP/3 from a cache in memory and on disk, purges
  across a cluster, and answers DNS with the nearest healthy nodes.
license: Apache-2.0
recommends: [ca-certificates]
contents:
  - {src: "${ROOT}/usr", dst: /usr, type: tree}
  - {dst: /etc/edge, type: dir}
  - {src: "${ROOT}/etc/edge/edge.yaml", dst: /etc/edge/edge.yaml, type: "config|noreplace"}
  - {src: "${ROOT}/etc/logrotate.d/edge", dst: /etc/logrotate.d/edge, type: "config|noreplace"}
scripts:
  postinstall: deploy/package/postinstall.sh
  preremove: deploy/package/preremove.sh
  postremove: deploy/package/postremove.sh
overrides:
  rpm:
    depends: [/usr/sbin/useradd]
  deb:
    depends: [passwd]
rpm:
  buildhost: localhost # the default, this machine's name, would make builds differ
