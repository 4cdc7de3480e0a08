#!/bin/sh
# dpkg runs this before it removes or replaces the deb. An upgrade leaves every node running. A removal also removes the
# services, unless they run another copy of raft-sidecar, such as one from npm.
set -eu

if [ "$1" = remove ] && [ -d /run/systemd/system ] &&
  grep -qs '^ExecStart=/usr/lib/raft-sidecar/' /etc/systemd/system/raft-sidecar@.service; then
  /usr/lib/raft-sidecar/scripts/install.sh --uninstall
fi
