#!/bin/sh
# Starts raft-sidecar with the Node.js beside it. It works through a symbolic link, and without PATH.
self=$(command -p readlink -f "$0")
root=${self%/bin/*}

# Prints the option for a heap that fits MAX_STORE_BYTES, if one is needed. The command itself reports wrong settings.
find_heap_flag() { # [ARGUMENT ...]
  previous=
  for argument; do
    case $previous=$argument in
      --instance=* | *=--instance=*) export SETTINGS_FILE="/etc/raft-sidecar/${argument#--instance=}.env" && break ;;
    esac
    previous=$argument
  done
  [ -n "${MAX_STORE_BYTES:-}" ] || command -p grep -qs MAX_STORE_BYTES .env "${SETTINGS_FILE:-}" || return 0
  # A module that NODE_OPTIONS loads may print other lines.
  "$root/runtime/node" "$root/dist/main.js" --heap-flag 2>/dev/null </dev/null | command -p grep -x -- '--max-old-space-size=[0-9]*'
}

# The first process of a container gets only the signals that it handles.
trap 'exit 130' INT
trap 'exit 143' TERM
case $("$root/runtime/node" --version 2>&1) in *libatomic.so*)
  echo 'raft-sidecar: Cannot start Node.js without libatomic.so.1. Install the package libatomic1, or libatomic outside Debian and Ubuntu.' >&2
  exit 127
  ;;
esac
# Only these commands load the whole store.
case ${1:-} in run | verify | restore | recover | --agent) heap_flag=$(find_heap_flag "$@") ;; *) heap_flag= ;; esac
# The C library would keep free memory for each thread of the node, 4 to 8 MiB in all.
[ "${1:-}" != run ] || export MALLOC_ARENA_MAX="${MALLOC_ARENA_MAX:-1}"
exec "$root/runtime/node" ${heap_flag:+"$heap_flag"} "$root/dist/main.js" "$@"
