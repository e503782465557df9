# The package for hosts, which can also run a witness as root. "make package" sets what is written as ${…}.
# It needs nothing: the programs are static.
name: holdfast
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: admin
priority: optional
maintainer: Holdfast <holdfast@localhost>
description: |-
  fault tolerance for Xen virtual machines
  Two hosts and a witness form a pool. When a host fails, its protected guests
  resume from memory, or boot, on the other host.

  Installing the package starts nothing. Run "holdfast init" to create a pool,
  or "holdfast join" to join one.
license: Apache-2.0
conflicts: [holdfast-witness]
contents:
  - {src: "${ROOT}/usr/sbin/holdfastd", dst: /usr/sbin/holdfastd, expand: true, file_info: {mode: 0755}}
  - {src: "${ROOT}/usr/bin/holdfast", dst: /usr/bin/holdfast, expand: true, file_info: {mode: 0755}}
  - {src: "${ROOT}/usr/lib/holdfast/holdfast-probe", dst: /usr/lib/holdfast/holdfast-probe, expand: true, file_info: {mode: 0755}}
  - {src: xen/machine/package/holdfastd.service, dst: /usr/lib/systemd/system/holdfastd.service, file_info: {mode: 0644}}
  - {src: xen/machine/package/holdfast-shutdown.service, dst: /usr/lib/systemd/system/holdfast-shutdown.service, file_info: {mode: 0644}}
  - {src: xen/machine/package/59-holdfast.rules, dst: /usr/lib/udev/rules.d/59-holdfast.rules, file_info: {mode: 0644}}
  - {src: xen/machine/package/holdfast-setup.service, dst: /usr/lib/systemd/system/holdfast-setup.service, file_info: {mode: 0644}}
  - {src: xen/machine/package/holdfast-helper.socket, dst: /usr/lib/systemd/system/holdfast-helper.socket, file_info: {mode: 0644}}
  - {src: xen/machine/package/holdfast-helper@.service, dst: /usr/lib/systemd/system/holdfast-helper@.service, file_info: {mode: 0644}}
  - {src: xen/machine/package/alerts.yml, dst: /usr/share/holdfast/alerts.yml, file_info: {mode: 0644}}
  - {src: xen/machine/package/grafana.json, dst: /usr/share/holdfast/grafana.json, file_info: {mode: 0644}}
  - {src: xen/machine/package/holdfast.toml, dst: /usr/share/holdfast/holdfast.toml, file_info: {mode: 0644}}
  - {src: xen/machine/package/needrestart.conf, dst: /etc/needrestart/conf.d/holdfast.conf, type: "config|noreplace", file_info: {mode: 0644}}
  - {src: "${ROOT}/completion", dst: /usr/share/bash-completion/completions/holdfast, expand: true, file_info: {mode: 0644}}
  - {src: "${ROOT}/man/*.1.gz", dst: /usr/share/man/man1/, expand: true, file_info: {mode: 0644}}
  - {src: "${ROOT}/man/*.5.gz", dst: /usr/share/man/man5/, expand: true, file_info: {mode: 0644}}
  - {src: "${ROOT}/man/*.8.gz", dst: /usr/share/man/man8/, expand: true, file_info: {mode: 0644}}
  - {src: "${ROOT}/manual", dst: /usr/share/doc/holdfast/manual, type: tree, expand: true}
  - {src: "${ROOT}/copyright", dst: /usr/share/doc/holdfast/copyright, expand: true, file_info: {mode: 0644}}
  # rpm removes only the folders that a package lists.
  - {dst: /usr/lib/holdfast, type: dir, packager: rpm, file_info: {mode: 0755}}
  - {dst: /usr/share/holdfast, type: dir, packager: rpm, file_info: {mode: 0755}}
  - {dst: /usr/share/doc/holdfast, type: dir, packager: rpm, file_info: {mode: 0755}}
overrides:
  deb:
    suggests: [xen-utils, qemu-utils, guestfish, libguestfs-xfs]
    # With conflicts, this lets dpkg exchange the packages. In an .rpm it would have every update do so.
    replaces: [holdfast-witness]
    scripts:
      postinstall: bin/package/scripts/holdfast.postinst
      preremove: bin/package/scripts/holdfast.prerm
      postremove: bin/package/scripts/holdfast.postrm
  rpm:
    scripts:
      preremove: bin/package/scripts/holdfast.preun
      postremove: bin/package/scripts/holdfast.postun
deb:
  compression: xz
rpm:
  buildhost: localhost
  scripts:
    posttrans: bin/package/scripts/holdfast.posttrans
