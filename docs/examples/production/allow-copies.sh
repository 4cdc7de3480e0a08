#!/bin/sh
# Prepares what copy-backups.sh needs. It creates the user `copies` on the first host, and gives root on each other
# machine a key with which it logs in there as copies@backup. See docs/operate/tutorial.md.
set -e
: "${2:?Usage: sh allow-copies.sh LOGIN_OF_BACKUP_HOST LOGIN...}"
backup=$1
shift
# Set BACKUP_ADDRESS if the machines reach that host under another address than your computer does.
address=${BACKUP_ADDRESS:-$(ssh -G "$backup" | sed -n 's/^hostname //p')}
port=$(ssh -G "$backup" | sed -n 's/^port //p')

# Installs rsync on the machine $1, runs the script from standard input as root, and prints the key in its output.
prepare() {
  install='command -v rsync || { apt-get update && apt-get install -y rsync; } </dev/null >&2'
  { echo "$install" && cat; } | ssh "$1" sudo sh -e | grep -o 'ssh-ed25519 [^ ]*'
}

host_key=$(
  prepare "$backup" <<'END'
id copies 2>/dev/null || useradd --create-home copies
install -d -o copies -m 700 ~copies ~copies/.ssh
cat /etc/ssh/ssh_host_ed25519_key.pub
END
)
# You need the copies when all machines are lost, so the keys of your own login work for that user too.
ssh -n "$backup" 'cat ~/.ssh/authorized_keys | sudo -u copies sh -c "umask 077 && cd ~copies/.ssh &&
  touch authorized_keys && sort -u -o authorized_keys authorized_keys -"' >/dev/null
for login; do
  key=$(
    prepare "$login" <<END
umask 022
cd /etc/ssh
[ -e backup_key ] || ssh-keygen -q -t ed25519 -N '' -f backup_key
echo 'backup $host_key' >backup_host
echo 'Host backup
  HostName $address
  Port $port
  HostKeyAlias backup
  GlobalKnownHostsFile /etc/ssh/backup_host
  IdentityFile /etc/ssh/backup_key' >ssh_config.d/backup.conf
cat backup_key.pub
END
  )
  ssh "$backup" sudo -u copies sh -e >/dev/null <<END
umask 077
cd ~copies/.ssh
grep -qsF '$key' authorized_keys || echo 'restrict $key' >>authorized_keys
END
  ssh -n "$login" sudo ssh -o BatchMode=yes copies@backup true >/dev/null
  echo "$login can copy its backups"
done
