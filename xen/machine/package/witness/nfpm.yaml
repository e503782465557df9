# The package for a witness that runs without root. It has the same programs as ../nfpm.yaml, and nothing for Xen.
name: holdfast-witness
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: admin
priority: optional
maintainer: Holdfast <holdfast@localhost>
description: |-
  witness for a Holdfast pool, without root privileges
  The witness gives a pool of two Xen hosts its third vote. It stores no guest
  data, and runs on any Linux machine.

  Installing the package starts nothing. Run "holdfast join" to join a pool.
license: Apache-2.0
conflicts: [holdfast]
contents:
  - {src: "${ROOT}/usr/sbin/holdfastd", dst: /usr/sbin/holdfastd, expand: true, file_info: {mode: 0755}}
  - {src: "${ROOT}/usr/bin/holdfast", dst: /usr/bin/holdfast, expand: true, file_info: {mode: 0755}}
  - {src: xen/machine/package/witness/holdfastd.service, dst: /usr/lib/systemd/system/holdfastd.service, file_info: {mode: 0644}}
  - {src: xen/machine/package/witness/witness-only, dst: /usr/share/holdfast/witness-only, file_info: {mode: 0644}}
  - {src: xen/machine/package/holdfast-setup.service, dst: /usr/lib/systemd/system/holdfast-setup.service, file_info: {mode: 0644}}
  - {src: xen/machine/package/witness/holdfast-helper.socket, dst: /usr/lib/systemd/system/holdfast-helper.socket, file_info: {mode: 0644}}
  - {src: xen/machine/package/holdfast-helper@.service, dst: /usr/lib/systemd/system/holdfast-helper@.service, file_info: {mode: 0644}}
  - {src: xen/machine/package/alerts.yml, dst: /usr/share/holdfast/alerts.yml, file_info: {mode: 0644}}
  - {src: xen/machine/package/grafana.json, dst: /usr/share/holdfast/grafana.json, file_info: {mode: 0644}}
  - {src: xen/machine/package/holdfast.toml, dst: /usr/share/holdfast/holdfast.toml, file_info: {mode: 0644}}
  - {src: xen/machine/package/needrestart.conf, dst: /etc/needrestart/conf.d/holdfast-witness.conf, type: "config|noreplace", file_info: {mode: 0644}}
  - {src: "${ROOT}/completion", dst: /usr/share/bash-completion/completions/holdfast, expand: true, file_info: {mode: 0644}}
  - {src: "${ROOT}/man/*.1.gz", dst: /usr/share/man/man1/, expand: true, file_info: {mode: 0644}}
  - {src: "${ROOT}/man/*.5.gz", dst: /usr/share/man/man5/, expand: true, file_info: {mode: 0644}}
  - {src: "${ROOT}/man/*.8.gz", dst: /usr/share/man/man8/, expand: true, file_info: {mode: 0644}}
  - {src: "${ROOT}/manual", dst: /usr/share/doc/holdfast-witness/manual, type: tree, expand: true}
  - {src: "${ROOT}/copyright", dst: /usr/share/doc/holdfast-witness/copyright, expand: true, file_info: {mode: 0644}}
  # rpm removes only the folders that a package lists.
  - {dst: /usr/share/holdfast, type: dir, packager: rpm, file_info: {mode: 0755}}
  - {dst: /usr/share/doc/holdfast-witness, type: dir, packager: rpm, file_info: {mode: 0755}}
overrides:
  deb:
    # With conflicts, this lets dpkg exchange the packages. In an .rpm it would have every update do so.
    replaces: [holdfast]
    scripts:
      preinstall: bin/package/scripts/holdfast-witness.preinst
      postinstall: bin/package/scripts/holdfast-witness.postinst
      preremove: bin/package/scripts/holdfast-witness.prerm
      postremove: bin/package/scripts/holdfast-witness.postrm
  rpm:
    scripts:
      preinstall: bin/package/scripts/holdfast-witness.pre
      preremove: bin/package/scripts/holdfast-witness.preun
      postremove: bin/package/scripts/holdfast-witness.postun
deb:
  compression: xz
rpm:
  buildhost: localhost
  scripts:
    posttrans: bin/package/scripts/holdfast-witness.posttrans
