#!/bin/sh
# Copies the backup directory $1 into the home directory of copies@backup. See docs/operate/backups.md.
# All machines need rsync 3.2.3 or later, and root on each node must be able to log in there as `copies`.
# The script deletes copies that are a day older than the machine's oldest backup. Delete the folders of former
# machines yourself.
set -e
cd "$1"
# An emptied or new directory gets a new folder, so it never deletes the copies of an earlier one.
[ -s copy-folder ] || echo "$(uname -n)-$(date -u +%Y%m%dT%H%M%SZ)" > copy-folder
to=$(cat copy-folder)/${1##*/}
# Exit code 24 means that an old file was deleted during the copy.
rsync --archive --mkpath --timeout=600 --include='*.snapshot' --include='*.log' --exclude='*' ./ "copies@backup:$to/" || [ $? = 24 ]
oldest=$(stat -c %Y -- *.snapshot | sort -n | head -n 1)
ssh -n copies@backup "find $to -type f ! -newermt @$((oldest - 86400)) -delete"
