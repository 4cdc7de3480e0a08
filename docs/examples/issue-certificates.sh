#!/bin/sh
# sh issue-certificates.sh NODE...: writes NODE.crt and NODE.key, valid for 800 days, into the current directory.
# It creates the authority ca.crt and ca.key once, and extends it when necessary, also after it has expired.
set -e
new="openssl req -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
[ -s ca.key ] || [ -s ca.crt ] || $new -x509 -days 3650 -subj /CN=raft-sidecar -keyout ca.key -out ca.crt
[ -s ca.key ] || { echo 'Put ca.key into this directory first.' >&2; exit 1; }
if ! openssl x509 -in ca.crt -checkend $((830 * 86400)) > /dev/null; then
  openssl x509 -in ca.crt -signkey ca.key -days 3650 -out ca.new
  mv ca.new ca.crt
fi
for node; do
  $new -subj "/CN=$node" -keyout "$node.key" -out "$node.csr"
  echo "subjectAltName=DNS:$node" > "$node.ext"
  openssl x509 -req -in "$node.csr" -extfile "$node.ext" -days 800 -CA ca.crt -CAkey ca.key -CAcreateserial -out "$node.crt"
done
