#!/bin/sh
# Starts raft-sidecar with the Node.js beside it. It works through a symbolic link, and without PATH.
self=$(command -p readlink -f "$0")
root=${self%/bin/*}

# These commands load the whole store, so they get a heap that fits MAX_STORE_BYTES. They report wrong settings themselves.
heap_flag=
case ${1:-} in run | verify | restore | recover)
  if [ -n "${MAX_STORE_BYTES:-}" ] || command -p grep -qs MAX_STORE_BYTES .env "${SETTINGS_FILE:-}"; then
    heap_flag=$("$root/runtime/node" "$root/dist/main.js" --heap-flag 2>/dev/null </dev/null | command -p grep -x -- '--max-old-space-size=[0-9]*')
  fi
  ;;
esac
exec "$root/runtime/node" ${heap_flag:+"$heap_flag"} "$root/dist/main.js" "$@"
