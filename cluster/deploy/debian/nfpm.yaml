# The Debian package, built by cluster/deploy/release.
name: oncelog
version: ${VERSION}
arch: ${ARCH}
maintainer: The oncelog authors <oncelog@users.noreply.github.com>
description: |
  Event log that stores every event exactly once, and is its own cluster
  Three equal nodes agree on one order of events, drop what publishers send
  again, and keep the rest through crashes. No broker and no database is needed.
homepage: https://github.com/oncelog/oncelog
license: Apache-2.0
section: database
depends: [adduser]
recommends: [ca-certificates, tzdata] # for "oncelog consume --to", and for newer time zones than the program's own
suggests: [bash-completion, rclone]
contents:
  - src: bin/release/oncelog
    dst: /usr/bin/oncelog
    file_info: {mode: 0755}
  - src: bin/release/oncelog.service
    dst: /usr/lib/systemd/system/oncelog.service
    file_info: {mode: 0644}
  - src: bin/release/oncelog-backup.service
    dst: /usr/lib/systemd/system/oncelog-backup.service
    file_info: {mode: 0644}
  - src: cluster/deploy/oncelog-backup.timer
    dst: /usr/lib/systemd/system/oncelog-backup.timer
    file_info: {mode: 0644}
  - src: cluster/deploy/debian/oncelog-backup.default
    dst: /etc/default/oncelog-backup
    type: config|noreplace
    file_info: {mode: 0644}
  - src: bin/release/oncelog-export.service
    dst: /usr/lib/systemd/system/oncelog-export.service
    file_info: {mode: 0644}
  - src: cluster/deploy/oncelog-export.timer
    dst: /usr/lib/systemd/system/oncelog-export.timer
    file_info: {mode: 0644}
  - src: cluster/deploy/debian/oncelog-export.default
    dst: /etc/default/oncelog-export
    type: config|noreplace
    file_info: {mode: 0644}
  - src: cluster/deploy/debian/oncelog.toml
    dst: /etc/oncelog.toml
    type: config|noreplace
    file_info: {mode: 0644}
  - src: bin/release/manual/oncelog.1.gz
    dst: /usr/share/man/man1/oncelog.1.gz
    file_info: {mode: 0644}
  - src: bin/release/manual/oncelog.bash
    dst: /usr/share/bash-completion/completions/oncelog
    file_info: {mode: 0644}
  - src: bin/release/manual/oncelog.zsh
    dst: /usr/share/zsh/vendor-completions/_oncelog
    file_info: {mode: 0644}
  - src: bin/release/manual/oncelog.fish
    dst: /usr/share/fish/vendor_completions.d/oncelog.fish
    file_info: {mode: 0644}
  - src: LICENSE
    dst: /usr/share/doc/oncelog/copyright
    file_info: {mode: 0644}
scripts:
  postinstall: cluster/deploy/debian/postinst
  preremove: cluster/deploy/debian/prerm
  postremove: cluster/deploy/debian/postrm
