# The Debian package. scripts/dist sets the variables and fills dist/work/deb.
name: miruvor
version: ${DEBIAN_VERSION}
version_schema: none
arch: ${ARCH}
section: database
maintainer: The Miruvor authors <maintainers@miruvor.invalid>
homepage: https://github.com/miruvor/miruvor
license: Apache-2.0
description: |-
  distributed, linearizable key-value store
  Miruvor replicates keys with Raft and serves them over gRPC, HTTP and the Redis
  protocol. This package has the store, the placement driver, the router, miructl
  and miruload, all linked statically.
depends: [passwd]
contents:
  - src: dist/work/deb/usr
    dst: /usr
    type: tree
  - src: dist/work/deb/usr/share/miruvor/miruvor.yaml
    dst: /etc/miruvor/miruvor.yaml
    type: config|noreplace
  - src: dist/work/deb/usr/share/miruvor/needrestart.conf
    dst: /etc/needrestart/conf.d/miruvor.conf
    type: config|noreplace
scripts:
  postinstall: deploy/package/postinst
  preremove: deploy/package/prerm
  postremove: deploy/package/postrm
deb:
  fields:
    Built-Using: ${BUILT_USING}
