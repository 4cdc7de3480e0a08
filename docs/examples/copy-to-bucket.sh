#!/bin/sh
# Encrypts each new file of the backup directory $1 with age, and sends it to an S3 bucket with rclone.
# It deletes nothing there, so give the bucket a lifecycle rule. See docs/operate/backups.md.
# It remembers what it has sent, and never looks into the bucket. To send everything again, delete the files
# .bucket-sent-* in the backup directory. That disk also needs room for one encrypted backup during its upload.
#
# Each machine sends its own files, so three machines send 72 whole backups a day. `backupLog: every-minute` adds up to
# 4,320 objects a day, and more when a minute's log exceeds a few MiB.
#
# For Google Cloud Storage, write `provider = GCS` in rclone.conf. Restore with a current rclone, because 1.60 cannot
# download there. For Cloudflare R2, write `provider = Cloudflare`, which needs rclone 1.59.
# With rclone 1.53, as in Debian 11 and Ubuntu 22.04, the machines' key also needs the right to read.
set -eu

public_key=age1-your-public-key
bucket=my-bucket
# This file defines rclone's remote `copies`.
config=/etc/raft-sidecar/rclone.conf

# `raft-sidecar status` shows the last line of standard error, so the whole cause goes into one line.
fail() {
  printf '%s\n' "$1" | tr -s '\n\t ' ' ' | sed 's/ $/\n/' >&2
  exit 1
}

[ $# = 1 ] || fail 'Usage: copy-to-bucket.sh BACKUP_DIRECTORY'
for tool in age rclone flock; do
  command -v "$tool" >/dev/null || fail "Cannot copy the backups: $tool is missing. Install it on this machine."
done
[ -r "$config" ] || fail "Cannot copy the backups: $config is missing or unreadable. Put it on this machine."
cd "$1"
export LC_ALL=C
# With these, the bucket's key needs no right to list, to read or to create a bucket.
export RCLONE_S3_NO_CHECK_BUCKET=true RCLONE_S3_NO_HEAD=true RCLONE_MULTI_THREAD_STREAMS=0
# A bucket with KMS answers with checksums that rclone takes for wrong. The bucket still checks each upload itself.
export RCLONE_IGNORE_CHECKSUM=true

# Two runs at the same time would send each other's temporary file.
exec 9>.bucket-lock
flock --timeout 1800 9 || fail 'Cannot copy the backups: an earlier run of this script has not ended.'
trap 'rm -f .bucket-part' EXIT
trap 'fail "The copy to the bucket was stopped by a signal."' HUP INT TERM

# Another key, bucket, endpoint or host name gets a new folder and a new list of sent files, and so all files again.
id=$(echo "$public_key $bucket $(uname -n) $(sed -n '/^endpoint/p' "$config")" | cksum | cut -d ' ' -f 1)
folder=copies:$bucket/${PWD##*/}/$(uname -n)-$id
sent=.bucket-sent-$id

# A file is known as NAME_TIME, with the time of its last change. So a file that was saved again is sent again, and
# does not overwrite the earlier one. Backups go first, from the newest. The log follows in order, to leave no gap.
list() { find . -maxdepth 1 -ignore_readdir_race -xtype f -name "[!.]*.$1" -printf '%f_%Ts\n'; }
backups=$(list snapshot)
logs=$(list log)
[ -n "$backups" ] || fail "Cannot copy the backups: $PWD has none."
files=$(echo "$backups" | sort -r && echo "$logs" | sort)
# Files that have left the directory also leave the list.
touch "$sent"
echo "$files" | grep -xFf "$sent" >.bucket-part || [ $? = 1 ]
mv .bucket-part "$sent"
new=$(echo "$files" | grep -vxFf "$sent") || [ $? = 1 ]

problem=
while IFS= read -r file; do
  name=${file%_*}
  [ -n "$name" ] || continue
  # Through a pipe to rclone, a failure of age would leave a truncated object in the bucket.
  if ! error=$(age --recipient "$public_key" "./$name" 2>&1 >.bucket-part); then
    # An old file may have been deleted meanwhile. An unreadable one must not hold back the others.
    [ ! -e "$name" ] || problem="Cannot encrypt $name: $(echo "$error" | head -n 1)"
    continue
  fi
  if ! error=$(rclone copyto --config "$config" --quiet --no-check-dest --retries 1 --low-level-retries 3 \
    --contimeout 20s --timeout 1m .bucket-part "$folder/$file.age" 2>&1 </dev/null); then
    # Only rclone's last message counts. Its URL goes, because it can hold a signature.
    cause=$(echo "$error" | tr '\n' ' ' | sed -E 's|.*[0-9/]{10} [0-9:]{8} ||; s|(https?://[^/ ]*)/[^ "]*|\1|g')
    cause=${cause#*errors and: }
    fail "Cannot send to the bucket $bucket: ${cause#*Failed to copyto: }"
  fi
  echo "$file" >>"$sent"
done <<END
$new
END
[ -z "$problem" ] || fail "$problem"
