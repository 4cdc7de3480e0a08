#!/bin/sh
# Fetches what copy-to-bucket.sh has sent from all machines within PERIOD, such as 2d, and decrypts it into DIRECTORY
# for a restore. It changes nothing in the bucket, and you can repeat it. See docs/operate/disasters.md.
set -eu

fail() {
  printf '%s\n' "$1" >&2
  exit 1
}

[ $# = 4 ] || fail 'Usage: sh fetch-from-bucket.sh REMOTE:BUCKET/CLUSTER_NAME PRIVATE_KEY_FILE DIRECTORY PERIOD'
from=$1 key=$2 period=$4
for tool in age rclone; do
  command -v "$tool" >/dev/null || fail "Cannot fetch the copies: $tool is missing. Install it on this computer."
done
[ -r "$key" ] || fail "Cannot read the private key $key."
umask 077
mkdir -p -- "$3"
to=$(CDPATH='' cd -- "$3" && pwd)
# A restore skips hidden files and folders.
encrypted=$to/.encrypted
part=$to/.part
trap 'rm -f "$part"' EXIT

# A bucket with KMS answers with checksums that rclone takes for wrong, and age notices damage in any case.
# Without the last slash, rclone can take the folder for a file.
rclone copy --include '/*/*.age' --use-server-modtime --max-age "$period" --size-only --ignore-checksum --transfers 16 \
  --stats 10s --stats-one-line --stats-log-level NOTICE "${from%/}/" "$encrypted" ||
  fail "Cannot fetch all copies from $from. Fix what rclone reports above, and repeat this command."

fetched=0 failed=0
for file in "$encrypted"/*/*.age; do
  [ -e "$file" ] || fail "$from has no copies from the last $period. Check that name, or give a longer period."
  fetched=$((fetched + 1))
  # The path ends with MACHINE/NAME_TIME.age.
  object=${file##*/} machine=${file%/*}
  name=${object%_*}
  unreadable=$to/${object%.age}.${machine##*/}.age
  if ! error=$(age --decrypt --identity "$key" "$file" 2>&1 >"$part"); then
    # The file stays where a restore sees it, so that the restore does not end before it unnoticed.
    mv "$file" "$unreadable"
    echo "Cannot decrypt $unreadable: $(echo "$error" | head -n 1)" >&2
    failed=$((failed + 1))
    continue
  fi
  # Two machines can have different files of one name, for example from two histories. The restore needs both.
  if [ -e "$to/$name" ] && ! cmp -s "$part" "$to/$name"; then
    sum=$(cksum <"$part" | cut -d ' ' -f 1)
    name=$(echo "$name" | sed -E "s/(\.unconfirmed)?\.[a-z]+\$/.$sum&/")
  fi
  mv "$part" "$to/$name"
  rm -f "$unreadable"
done

[ "$failed" = 0 ] ||
  fail "Cannot decrypt $failed of $fetched files, so a restore may lack writes. If they need an earlier private key, add it to $key, and repeat this command. If they are damaged, run the restore anyway: it refuses if they seem to hold later writes."
echo "Decrypted $fetched files into $3. Copies from before the last $period were not fetched."
