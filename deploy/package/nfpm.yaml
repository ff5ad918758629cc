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
  Miruvor replicates keys with Raft and serves them over gRPC, HTTP, the Redis
  protocol and etcd's API. This package has the store, the placement driver, the
  router, miructl and miruload, all linked statically.
depends: [passwd]
contents:
  - src: dist/work/deb/usr
    dst: /usr
    type: tree
  # The setup script creates /etc/miruvor/miruvor.yaml, and `miructl cluster install` rewrites it. If the package owned
  # that file, dpkg would stop an upgrade to ask whether it should replace the cluster's configuration with the default.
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
