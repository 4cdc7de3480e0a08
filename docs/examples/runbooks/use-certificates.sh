# Runbook: Use certificates
#
# Do not run this file as a whole. Paste the variables from "Runbooks" in docs/operate/installing.md, and then one block
# at a time. If a block fails, fix the cause, and paste that block again.

# 1. Create an authority and a certificate for each machine, valid for 800 days, and copy them to the machines. Keep
# ca.key in a safe place. To renew certificates or add a machine, paste this block again in the same directory. It keeps
# an existing authority, and extends it when necessary, also after it has expired.
# With your own authority, skip this block, and copy ca.crt, MACHINE.crt and MACHINE.key to /root on each machine. Each
# certificate needs the NODE_ID as its DNS name, and must be valid for both servers and clients.
new="openssl req -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
[ -s ca.key ] || [ -s ca.crt ] || $new -x509 -days 3650 -subj "/CN=$name" -keyout ca.key -out ca.crt
openssl x509 -in ca.crt -checkend $((830 * 86400)) > /dev/null ||
  { openssl x509 -in ca.crt -signkey ca.key -days 3650 -out ca.new && mv ca.new ca.crt; }
for machine in $machines; do
  [ -s ca.key ] || { echo 'Put ca.key into this directory first.' >&2; break; }
  $new -subj "/CN=$machine" -keyout $machine.key -out $machine.csr && echo "subjectAltName=DNS:$machine" > $machine.ext &&
    openssl x509 -req -in $machine.csr -extfile $machine.ext -days 800 -CA ca.crt -CAkey ca.key -CAcreateserial -out $machine.crt &&
    scp ca.crt $machine.crt $machine.key root@$machine: || break
done

# 2. Switch the nodes over in two rounds of restarts. After the first round they accept the secret and certificates, and
# after the second round only certificates. Every connection uses TLS throughout. During the second round, the logs show
# failed handshakes, because a node with both tries its secret first.
certificates="TLS_CERT=\$(uname -n).crt TLS_KEY=\$(uname -n).key TLS_CA=ca.crt"
each "raft-sidecar-install $name --keep-secret $certificates" &&
  each "raft-sidecar-install $name $certificates PEER_INSECURE=false"

# 3. Save the definition of `certificates` with your variables. In `settings`, put $certificates in place of
# PEER_SECRET_FILE=peer.secret. Otherwise, the runbook "Install" would switch the nodes back to the secret.

# To change to another authority later, run the line of "Renew certificates" in docs/operate/security.md three times.
# First put both authorities into ca.crt, then use the new certificates, and then remove the old authority.
