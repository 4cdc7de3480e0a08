# Runbook: Rotate a token
#
# Do not run this file as a whole. Paste the variables from "Runbooks" in docs/operate/installing.md, and then one block
# at a time. If a block fails, fix the cause, and paste that block again.

# 1. Choose the name and the role of the token.
holder=application role=application

# 2. Create the new token in new.token, and let the nodes accept both the old and the new one.
{ [ -s new.token ] || (umask 077 && ssh -n root@n1 raft-sidecar token $holder $role > new.token); } &&
  (umask 077 && awk 1 $name.tokens new.token > both.tokens) && copy both.tokens &&
  each "raft-sidecar-install $name API_TOKENS_FILE=both.tokens && rm both.tokens"

# 3. Give the new token to the program or person that uses it. Paste the next line only for the application's token. It
# restarts your application, which reads its token when it starts. A leader first hands over, so that a load balancer
# stops sending requests there.
each "raft-sidecar transfer --instance $name 2>/dev/null && sleep 1; systemctl restart application@$name && raft-sidecar status --instance $name --wait"

# 4. Remove all older tokens with that name. The installer refuses while your application still runs with the old token.
# In that case, restart the service that the message names.
(umask 077 && awk -v holder=$holder '$1 != holder' $name.tokens > rest.tokens && cat new.token >> rest.tokens) && mv rest.tokens $name.tokens &&
  copy $name.tokens && each "raft-sidecar-install $name API_TOKENS_FILE=$name.tokens" && rm new.token
