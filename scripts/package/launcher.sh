#!/bin/sh
# Starts raft-sidecar with the Node.js beside it. It works through a symbolic link, and without PATH.
self=$(command -p readlink -f "$0")
exec "${self%/bin/*}/runtime/node" "${self%/bin/*}/dist/main.js" "$@"
