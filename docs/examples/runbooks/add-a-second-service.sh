# Runbook: Add a second service
#
# Do not run this file as a whole. Paste the variables from "Runbooks" in docs/operate/installing.md, and then one block
# at a time. If a block fails, fix the cause, and paste that block again.

# A second cluster on the same machines needs another name, free ports, and its own APP_URL if it has one. Set these
# variables, and then paste the runbook "Install". Runbooks in this shell then act on `payments`, until you paste the
# original variables again.
name=payments
members=n1=10.0.0.1:5000,n2=10.0.0.2:5000,n3=10.0.0.3:5000
settings="PEER_SECRET_FILE=peer.secret API_TOKENS_FILE=$name.tokens API_LISTEN=127.0.0.1:5001 STATUS_LISTEN=0.0.0.0:5002"

# Paste the last line ONLY TO REMOVE a service, and check the value of `name` first. It stops and disables that service
# and its backups on every machine. The data stays.
each "systemctl disable --now raft-sidecar@$name raft-sidecar-backup@$name.timer"
