# The Debian package, made of the tree that pack.sh lays out; paths are relative to that tree.
name: shoal
version: ${VERSION}
arch: ${ARCH}
section: database
priority: optional
maintainer: Shoal <root@localhost>
homepage: https://github.com/shoal-kv/shoal
license: Apache-2.0
description: |
  Sharded, replicated, transactional key-value store
  One binary with the store, the scheduler, the HTTP gateway and their tools.
depends:
  - passwd
deb:
  compression: gzip:6 # nfpm's default, level 9, takes more than twice as long and saves less than 1 %
contents:
  - src: usr
    dst: /usr
    type: tree
  # An upgrade keeps these files if they were changed.
  - src: etc/shoal/http.toml
    dst: /etc/shoal/http.toml
    type: config
  - src: etc/shoal/scheduler.toml
    dst: /etc/shoal/scheduler.toml
    type: config
  - src: etc/shoal/store.toml
    dst: /etc/shoal/store.toml
    type: config
scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
