# Runbook: Move from npm to the deb
#
# Do not run this file as a whole. Paste the variables from "Runbooks" in docs/operate/installing.md, and then one block
# at a time. If a block fails, fix the cause, and paste that block again.

# Set `package` to the deb of the same release, or of the next one to upgrade too. On one machine after the other, the
# block restarts the nodes from the deb, and removes the npm package. Data, settings and secrets stay where they are.
# The deb is installed twice, because npm may delete /usr/bin/raft-sidecar.
copy $package && each "dpkg -i $package && /usr/bin/raft-sidecar-install --upgrade &&
  npm uninstall --global raft-sidecar && dpkg -i $package"

# You can now remove Node.js, unless your application needs it. If a script of yours names /usr/local/bin/raft-sidecar,
# change that to /usr/bin/raft-sidecar.
