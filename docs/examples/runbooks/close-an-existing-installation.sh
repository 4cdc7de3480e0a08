# Runbook: Close an existing installation
#
# Do not run this file as a whole. Paste the variables from "Runbooks" in docs/operate/installing.md, and then one block
# at a time. If a block fails, fix the cause, and paste that block again.

# This runbook turns tokens on in a cluster that runs without them. An upgrade never does that. Every node needs release
# 0.5 or later. Your application needs the current client, or must read its token from $CREDENTIALS_DIRECTORY/API_TOKEN.

# 1. Create the tokens, and restart your application with its token. The nodes still accept every caller.
unit=application@$name    # the service of your application
{ [ -s $name.tokens ] || (umask 077 && ssh -n root@n1 'raft-sidecar token root operator && raft-sidecar token application application' > $name.tokens); } &&
  copy $name.tokens && each "raft-sidecar-install --hand-over $name $name.tokens && mkdir -p /etc/systemd/system/$unit.service.d &&
    printf '[Service]\nLoadCredential=API_TOKEN:/etc/raft-sidecar/$name.application-token\n' > /etc/systemd/system/$unit.service.d/token.conf &&
    systemctl daemon-reload && { ! raft-sidecar transfer --instance $name 2>/dev/null || sleep 1; } &&
    systemctl restart $unit && raft-sidecar status --instance $name --wait"

# 2. Add a token to orders.tokens for every other caller. For example, a Prometheus that scrapes API_LISTEN needs the
# role `read`. Then make the nodes require tokens. They restart one after the other.
copy $name.tokens && each "raft-sidecar-install $name API_TOKENS_FILE=$name.tokens"

# If the nodes had a single API_TOKEN, that token stays valid. To retire it, restart your application once more, delete
# /etc/raft-sidecar/orders.token on each machine, and repeat step 2.

# Paste the last line ONLY TO UNDO step 2, if you have locked a caller out. It turns the token file off again.
each "raft-sidecar-install $name API_TOKENS_FILE="
