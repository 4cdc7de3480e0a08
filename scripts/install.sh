#!/bin/sh
# Makes the package that holds this script a service of systemd. Running it again changes only what differs.
set -eu

# docs/reference/installer.md and the man page are made from this text.
usage() {
  cat <<'END'
Usage: raft-sidecar-install NAME [SETTING=VALUE ...]
       raft-sidecar-install --restart NAME
       raft-sidecar-install --upgrade

The installer runs a node as a systemd service. NAME is a name that you choose,
such as `orders`. The installer needs root, and systemd 247 or later. Running it
again changes only what differs. `raft-sidecar cluster` runs it for you, and
overwrites the settings that you give here.

Commands:
  NAME [SETTING=VALUE ...]
      Install, change or start the service raft-sidecar@NAME, with hourly
      backups. A running node restarts only if its settings have changed. Wrong
      settings are refused before any change.
  NAME --no-restart [SETTING=VALUE ...]
      The same, but the node is neither started nor restarted.
  NAME --backup-log=never|with-backups|every-minute
      Choose when the log is saved beside the backups, and copied with them. A
      new service has with-backups. The choice stays until you change it. You
      can give it among the settings.
  --restart NAME [--node-only]
      Restart the node, and wait until it is ready. The installer refuses if the
      node does not answer, or if the other nodes need it for their majority.
      With fewer than three voters, or without a leader, it restarts the node
      anyway. With --node-only, it does not wait for the application.
  --upgrade
      Restart each running service in the same way, after you have installed
      another release. Installing a package never restarts a node, and neither
      does Ubuntu's needrestart. If a running node is too old for a rolling
      upgrade, stop all nodes, and run `raft-sidecar-install NAME` on each.
  --hand-over NAME FILE
      Give the application its token from this file of tokens, before the node
      requires it. Restart the application afterwards.
  NAME --report
      Print the release, the settings, the data and the old directories as JSON.
  NAME --hold
      Stop the node, and keep it stopped until --release or a reboot. Neither
      your application nor a command of the installer starts it meanwhile.
  NAME --release
      End the hold, and start the node.
  --uninstall
      Remove all services. Their data, backups, settings and secrets stay.
  --look-for-backups NAME
      Only for the unit: tell the node whether this machine has its backups.
  --after-backup NAME PROGRAM
      Only for the units: run /etc/raft-sidecar/after-backup, and report its
      outcome with PROGRAM, which is raft-sidecar.
  --help
      Print this help.

Commands that stop the node, replace its data, and start it:
  NAME --restore [BACKUP] [--until TIME|INDEX] [--log PATH]
      Go back to the end of the log in a directory of backups, by default that
      of this machine. If BACKUP is one file, go back to it without any log. Run
      this on one machine only, after --hold on all and --rejoin on the others.
      --until goes back to a time or a log index. `raft-sidecar restore --help`
      explains the options.
  NAME --restore ... --paused  NAME --restore ... --no-paused
      Queues and schedules begin paused, until `raft-sidecar resume`. With
      --no-paused, they run immediately, so finished jobs may run again.
  NAME --restore ... --listener-at POSITION
      Keep the commands after a listener's dump.
  NAME --restore ... --dry-run
      Only check the restore, and say what it would lose. This neither stops nor
      starts the node.
  NAME --recover [OLD] [--accept-loss] [--without INDEX,...]
      Begin a new cluster with the data of this node, when the majority is lost
      permanently. To undo a restore, give the old directory in which it has
      kept the files. --without leaves out entries that crash the store. Run
      this on one machine only. First read `raft-sidecar recover --help`.
  NAME --rejoin
      Empty this node, so that it joins again. Run this on each other machine
      before --restore or --recover, while all nodes are held.
  --keep-as OLD
      Name the old directory in which --restore, --recover or --rejoin keeps the
      files, such as old-20300101T140500Z. With the same name, a repeated
      command only restarts the node.
  NAME --undo
      Roll back an interrupted --restore, --recover or --rejoin. To undo one
      that has finished, use --recover OLD, which keeps fencing tokens rising.
  NAME --begin-empty
      Move this machine's backups into a subdirectory, so that its node without
      data may found an empty cluster. Run this on each machine.

Settings:
  MEMBERS=n1=HOST:PORT,...  JOIN=HOST:PORT
      A new service needs one of these: MEMBERS to create a cluster, or JOIN to
      join one. On machines that an autoscaler removes, give JOIN, ZONE and
      LEAVE_ON_STOP=true.
  NODE_ID=ID  CLUSTER=NAME
      By default, the node is named after the machine, and the cluster after the
      service.
  APP_WEBHOOK_URL=URL  APP_URL=URL
      Where the node delivers commands: APP_WEBHOOK_URL for a listener, or
      APP_URL for a state machine. The installer refuses both together. Quote a
      URL that has & or $. APP_URL=none gives up the state of earlier hooks.
  NODE_EXTRA_CA_CERTS=FILE
      A PEM file with the private certificate authority of an https:// URL. If
      FILE is an absolute path that the service can read, the node uses it
      there. Otherwise the installer makes a copy. Without the installer, this
      setting works only in the environment, not in `.env`.
  SETTING=VALUE
      Any other setting of a node. A setting that you leave out keeps its value.

Secrets, which are copied to where only root can read them:
  PEER_SECRET_FILE=FILE
      The secret that the nodes share. It replaces their certificates.
      PEER_SECRET_FILE=- reads standard input.
  TLS_CERT=FILE  TLS_KEY=FILE  TLS_CA=FILE
      The certificate of this node, its key, and the certificate authority. They
      replace the secret.
  --keep-secret
      Use both the secret and the certificates, while a cluster changes from one
      to the other. Give it after NAME.
  API_TOKENS_FILE=FILE
      The tokens of the API. A new service needs this or API_TOKEN_FILE. An
      empty value opts out, or removes these tokens. A running node that already
      has such a file reads the new one without a restart. The installer refuses
      a file that replaces the token of a running application. This check covers
      only systemd services that load NAME.application-token as the credential
      API_TOKEN. Check other applications yourself.
  API_TOKEN_FILE=FILE
      A single token, with the role `operator`.
  APP_SECRET_FILE=FILE
      The secret that signs requests to your application. Under
      application@.service, the application finds it in
      `$CREDENTIALS_DIRECTORY/APP_SECRET`.
  APP_HEADERS_FILE=FILE
      Headers for every request to your application, one on each line. An empty
      value removes them.

Files:
  /etc/raft-sidecar/NAME.env
      The settings. After you edit them by hand, use --restart. The secrets are
      in the same directory.
  /etc/raft-sidecar/NAME.application-token
      The last token with the name `application`, for LoadCredential= in the
      unit of your application.
  /var/lib/private/raft-sidecar/NAME
      The data directory. To use another disk, mount it at
      /var/lib/private/raft-sidecar before you install, and list it in
      /etc/fstab. The node and its backups do not start without their disks.
      After you mount a missing disk, or move the data or the backups, run
      `raft-sidecar-install NAME`.
  /var/lib/raft-sidecar-backups/NAME
      The newest 48 backups. Copy them to another machine yourself.
  /usr/lib/raft-sidecar
      Where the deb puts the program, its runtime, the manual, and examples for
      systemd.
END
}

fail() { # MESSAGE [EXIT_CODE]
  echo "raft-sidecar-install: $1" >&2
  exit "${2:-1}"
}

settings=/etc/raft-sidecar
units=/etc/systemd/system
unit_files='raft-sidecar@.service raft-sidecar-backup@.service raft-sidecar-backup@.timer
  raft-sidecar-backup-check@.service raft-sidecar-backup-log@.service raft-sidecar-backup-log@.timer'
# On Ubuntu, needrestart runs after apt, and restarts every service whose program or library was replaced.
needrestart=/etc/needrestart/conf.d/raft-sidecar.conf
data=/var/lib/private/raft-sidecar
backups=/var/lib/raft-sidecar-backups
locks=/run
package=$(dirname "$(dirname "$(readlink -f "$0")")")
program=$package/dist/main.js
# The deb and the archive have a launcher, which fits the heap to MAX_STORE_BYTES.
launcher=$package/bin/raft-sidecar
[ -e "$launcher" ] || launcher=

# Writes a file, unless it has this content already.
put() { # FILE MODE CONTENT
  [ "$(cat "$1" 2>/dev/null)" = "$3" ] && return
  printf '%s\n' "$3" >"$1.new"
  chmod "$2" "$1.new"
  mv "$1.new" "$1"
}

# Runs a program as the service could: as another user, who sees neither home directories nor /tmp.
as_service() { # PROGRAM [ARGUMENT ...]
  for path; do
    case $path in /home/* | /root/* | /run/user/* | /tmp/* | /var/tmp/*) return 1 ;; esac
  done
  (cd / && setpriv --reuid=65534 --regid=65534 --clear-groups "$@" 2>/dev/null)
}

# Sets `node` to a program that is recent enough and that the service can run.
find_node() {
  [ -z "${node:-}" ] || return 0
  # The deb and the archive bring their own.
  node=$package/runtime/node
  if [ -e "$node" ]; then
    as_service "$node" "$program" --version >/dev/null && return
    case $("$node" --version 2>&1) in *libatomic.so*)
      fail 'Cannot start Node.js without libatomic.so.1. Install the package libatomic1, or libatomic outside Debian and Ubuntu' ;;
    esac
    fail "Services cannot run $node. Unpack the archive for this processor where every user can read it, such as in /opt"
  fi
  # `engines` has the form >=N.
  wanted=$(sed -n 's/.*"node": ">=\([0-9.]*\)".*/\1/p' "$package/package.json")
  found=
  for candidate in "$(command -v node || true)" /usr/local/bin/node /usr/bin/node; do
    [ -x "$candidate" ] || continue
    node=$(readlink -f "$candidate")
    case $found in *" $node is "*) continue ;; esac
    if ! version=$(as_service "$node" --version); then
      found="$found; $node is where services cannot run it"
      continue
    fi
    if ! printf '%s\n' "$wanted" "${version#v}" | sort --check=quiet --version-sort; then
      found="$found; $node is ${version#v}"
    elif as_service "$node" "$program" --version >/dev/null; then
      return
    else
      fail "Services cannot read $package. Install the package where every user can read it: (umask 022; npm install --global --prefix /usr/local PACKAGE)"
    fi
  done
  fail "Node.js $wanted or later is needed$found. Install the deb or the archive, which bring their own. See $package/docs/operate/installing.md"
}

# An older systemd ignores LoadCredential=, so the node would get neither its secret nor its token.
check_systemd() {
  release=$(systemctl --version | sed -n '1s/^systemd \([0-9]*\).*/\1/p')
  [ "${release:-0}" -ge 247 ] ||
    fail "Cannot install the service: it needs systemd 247 or later, and this machine has ${release:-an unknown release}. Nothing was changed. Use Debian 11, Ubuntu 22.04 or later, or start \`raft-sidecar run\` with a unit of your own"
}

install_units() {
  # Another copy on the PATH may hide the one that the operator has just installed.
  earlier=$(sed -En 's#^ExecStart=([^ ]* )?([^ ]*)/(dist/main.js|bin/raft-sidecar) run$#\2#p' "$units/raft-sidecar@.service" 2>/dev/null || true)
  [ "${earlier:-$package}" = "$package" ] ||
    echo "The services now use release $("$node" "$program" --version) in $package, instead of $earlier." >&2
  for unit in $unit_files; do
    put "$units/$unit" 644 "$(sed -E "s#(^ExecStart=-?|^ExecStartPost=.* )raft-sidecar( |\$)#\\1${launcher:-$node $program}\\2#
      /^Exec/s# raft-sidecar-install # /bin/sh $package/scripts/install.sh #" "$package/systemd/$unit")"
  done
  # Under an earlier unit, systemd 247 may have created these for root alone.
  for parent in /var/lib/raft-sidecar /run/raft-sidecar; do [ ! -d "$parent" ] || chmod go+x "$parent"; done
  install -d -m 755 "${needrestart%/*/*}" "${needrestart%/*}"
  put "$needrestart" 644 "# A node may restart only while the others have a majority. Use: raft-sidecar-install --restart NAME
\$nrconf{override_rc}{qr(^raft-sidecar\\@)} = 0;"
  systemctl daemon-reload
}

# systemd takes these characters literally in a file of settings, also $ and %. No message repeats a value, because a
# URL may hold a key or a password.
check_value() { # NAME VALUE
  case $2 in *[!A-Za-z0-9_./:=,@%+~?\&\$\!\*\(\)\;\[\]-]*)
    fail "Cannot write $1, because its value has a space, a quote or another special character: write it into $env yourself" ;;
  esac
}

# Prints the value of a setting in `env`, as the node reads it. The search only saves the start of a program.
saved_value() { # NAME
  ! grep -qs "$1" "$env" || agent --get "$env" "$1"
}

# Removes a secret from `env`, and the setting that names its file.
remove_secret() { # NAME
  ! grep -q "$1" "$env" || agent --set "$env" "$1" "$1_FILE"
}

# Refuses addresses of the application with which the node would not start again.
check_application_urls() { # [SETTING=VALUE ...]
  saved_hooks=$(saved_value APP_URL)
  [ "$saved_hooks" != none ] || saved_hooks=
  saved_listener=$(saved_value APP_WEBHOOK_URL)
  hooks=$saved_hooks
  listener=$saved_listener
  for setting; do
    value=${setting#*=}
    case $setting in
      APP_URL=none) hooks=none && continue ;;
      APP_URL=*) hooks=$value ;;
      APP_WEBHOOK_URL=*) listener=$value ;;
      *) continue ;;
    esac
    check_value "${setting%%=*}" "$value"
    [ -z "$value" ] || printf '%s\n' "$value" | grep -Eiq '^https?://.' ||
      fail "Cannot use ${setting%%=*}: begin the URL with http:// or https://"
    ! printf '%s\n' "${value#*://}" | grep -Eq '^[^/?]*@|^[^[/?:]*:[0-9]*[^0-9/?]' ||
      fail "Cannot use ${setting%%=*}: give a URL without a password, and with a number as its port"
  done
  [ -z "$saved_hooks" ] || [ -n "$hooks$listener" ] ||
    fail "Cannot empty APP_URL: the next snapshots and backups of raft-sidecar@$name would lack the state of its hooks. Give the URL, or APP_URL=none to give up that state"
  [ -n "$listener" ] || return 0
  [ -z "$saved_hooks" ] || [ -n "$saved_listener" ] ||
    fail "Cannot set APP_WEBHOOK_URL: raft-sidecar@$name has APP_URL, and a listener's node keeps no state of an application. To give up that state, first run \`raft-sidecar-install $name APP_URL=none\` on every machine, and then \`raft-sidecar snapshot --instance $name\`"
  [ "${hooks:-none}" = none ] ||
    fail "Cannot set both APP_URL and APP_WEBHOOK_URL. Give one of them, and remove the other with an empty value, as in APP_WEBHOOK_URL="
}

# Changes one line of the settings in `env`, and removes the line that contradicts it.
set_setting() { # NAME VALUE
  check_value "$1" "$2"
  case $1=$2 in MEMBERS=?*) opposite=JOIN ;; JOIN=?*) opposite=MEMBERS ;; *) opposite=$1 ;; esac
  agent --set "$env" "$1=$2" "$opposite"
}

credentials='PEER_SECRET API_TOKEN APP_SECRET APP_HEADERS TLS_CERT TLS_KEY TLS_CA'

# Prints the path of a file that only root may read. The service gets it as a credential with the name of the setting.
credential() { # SETTING
  case $1 in
    PEER_SECRET) echo "$settings/$name.secret" ;;
    API_TOKEN) echo "$settings/$name.token" ;;
    APP_SECRET) echo "$settings/$name.app-secret" ;;
    APP_HEADERS) echo "$settings/$name.app-headers" ;;
    TLS_CERT) echo "$settings/$name.crt" ;;
    TLS_KEY) echo "$settings/$name.key" ;;
    TLS_CA) echo "$settings/$name.ca" ;;
  esac
}

# A wrong file must not replace a good one, because the node would not start again.
is_credential() { # SETTING CONTENT
  case $1 in
    PEER_SECRET) pattern='^(peer_[A-Za-z0-9_-]{43} ){1,2}$' ;;
    APP_HEADERS) pattern='[A-Za-z0-9] ?: ?[!-~]' ;;
    TLS_KEY) pattern='-----BEGIN .*PRIVATE KEY-----' ;;
    TLS_*) pattern='-----BEGIN .*CERTIFICATE-----' ;;
    *) pattern='[!-~]{16}' ;;
  esac
  printf '%s\n' "$2" | LC_ALL=C sed '1s/^\xef\xbb\xbf//' | LC_ALL=C tr -s '[:space:]' ' ' | sed 's/^ //' |
    LC_ALL=C grep -Eq -- "$pattern"
}

keep_credential() { # SETTING PATH
  content=$(cat "$2") || fail "Cannot read the file for $1"
  [ -n "$content" ] || fail "Cannot use $2 for $1: the file is empty. Write it again"
  is_credential "$1" "$content" ||
    fail "Cannot use $2 for $1: the file does not hold such a value. Nothing was replaced. See $package/.env.example"
  put "$(credential "$1")" 600 "$content"
  # A line in the settings would win over the credential.
  remove_secret "$1"
}

# Lets the node trust the authorities of its application. systemd passes the setting on before Node.js starts.
keep_authorities() { # PATH
  # Every user can read the copy, so it must not include a private key.
  content=$(sed -n '/-----BEGIN .*CERTIFICATE-----/,/-----END /p' "$1") || fail "Cannot read the file for NODE_EXTRA_CA_CERTS"
  [ -n "$content" ] || fail "Cannot use $1 for NODE_EXTRA_CA_CERTS: give a PEM file with the certificate of the authority"
  # A copy of the system's store would miss its updates.
  case $1 in /dev/* | /proc/*) ;; /*)
    if as_service test -r "$1" && as_service test -r "$(readlink -f "$1")"; then
      set_setting NODE_EXTRA_CA_CERTS "$1"
      return
    fi
    ;;
  esac
  put "$settings/$name.app-ca" 644 "$content"
  set_setting NODE_EXTRA_CA_CERTS "$settings/$name.app-ca"
}

# A credential would change only at a restart. So the service sees the directory of this file, and `private` keeps all
# other users out of it.
tokens_file() { echo "$settings/private/$name/tokens"; }

application_token_file() { echo "$settings/$name.application-token"; }

# Prints the tokens of a valid file. No token becomes the argument of a program, where every user could see it.
tokens_in() { # PATH [NAME]
  [ -e "$1" ] || return 0
  LC_ALL=C sed '1s/^\xef\xbb\xbf//' "$1" | tr '\r' '\n' |
    awk -v name="${2:-}" '$1 !~ /^#/ && NF >= 3 && (name == "" || $1 == name) { print $3 }'
}

# Prints the first line of one list that the other list lacks.
first_missing() { # LIST OTHER
  printf '%s\n' "$1" | while read -r line; do
    case "
$2
" in *"
$line
"*) ;; *) printf '%s' "$line" && break ;; esac
  done
}

# Prints API_TOKEN, which the node accepts beside the file of tokens.
single_token() { cat "$(credential API_TOKEN)" 2>/dev/null || true; }

placeholder=no-token-is-installed

# The unit of the application cannot start without this file. A node without tokens ignores what is in it.
provide_application_token() {
  [ ! -s "$(application_token_file)" ] || return 0
  token=$(single_token)
  put "$(application_token_file)" 600 "${token:-$placeholder}"
}

# Tells application@.service where its node is, and where its hooks must listen. This file overrides the Environment=
# of a unit, so it must not hold a name that users set, such as RAFT_SIDECAR_URL or PORT.
provide_application_urls() { # [SETTING=VALUE ...]
  api=$(saved_value API_LISTEN)
  hooks=$(saved_value APP_URL)
  for setting; do
    case $setting in API_LISTEN=*) api=${setting#*=} ;; APP_URL=*) hooks=${setting#*=} ;; esac
  done
  [ "$hooks" != none ] || hooks=
  case $api in
    unix:*) ;;
    # A node that listens at [::] also accepts IPv4.
    0.0.0.0:* | '[::]:'*) api=http://127.0.0.1:${api##*:} ;;
    *) api=http://${api:-127.0.0.1:4001} ;;
  esac
  put "$settings/$name.application-variables" 644 "RAFT_DEFAULT_URL=$api${hooks:+
RAFT_APP_URL=$hooks}"
}

# An application that was given API_TOKEN, or no token, gets the new one.
keep_single_token() { # PATH
  previous=$(single_token)
  keep_credential API_TOKEN "$1"
  [ -s "$(application_token_file)" ] || return 0
  case $(cat "$(application_token_file)") in
    "$previous" | "$placeholder") put "$(application_token_file)" 600 "$(single_token)" ;;
  esac
}

# Prints the running services that load the application's token. systemd copies it only when a service starts, so the
# file does not say which token they have.
applications() {
  for copy in /run/credentials/*.service/API_TOKEN; do
    unit=$(basename "$(dirname "$copy")")
    [ -e "$copy" ] || continue
    systemctl is-active --quiet "$unit" || continue
    instance=${unit#*@}
    ! systemctl cat "$unit" 2>/dev/null | awk -v instance="${instance%.service}" '{ gsub(/%i/, instance); print }' |
      grep -Fqx "LoadCredential=API_TOKEN:$(application_token_file)" || echo "$unit"
  done
}

loaded_token() { # UNIT
  cat "/run/credentials/$1/API_TOKEN"
}

# Prints the name and the role that the node gives a token.
ask_about() { # TOKEN
  printf '%s\n' "$1" | timeout 10 "$node" "$program" whoami --instance "$name" --token-file - 2>/dev/null
}

# False when the node accepts the token, or does not answer.
is_refused() { # TOKEN
  printf '%s\n' "$1" | timeout 10 "$node" "$program" whoami --instance "$name" --token-file - --json 2>&1 |
    grep -q '"code":"unauthorized"'
}

hand_over() { # PATH
  "$node" "$program" tokens "$1" >/dev/null
  token=$(tokens_in "$1" application | tail -n 1)
  [ -n "$token" ] || fail "$1 has no token for the application. Add one: raft-sidecar token application application"
  if is_refused "$token"; then
    if [ -n "$(single_token)" ] && [ "$(cat "$(application_token_file)" 2>/dev/null)" = "$(single_token)" ]; then
      echo "The application keeps API_TOKEN until you install $1, because raft-sidecar@$name does not accept the new token yet." >&2
      return
    fi
    echo "raft-sidecar@$name does not accept this token yet. After its next start, the application is locked out until you run: raft-sidecar-install $name API_TOKENS_FILE=$1" >&2
  fi
  put "$(application_token_file)" 600 "$token"
}

# An application that is locked out may get no request until its node leads, which can be weeks later.
check_applications() {
  for unit in $(applications); do
    is_refused "$(loaded_token "$unit")" || continue
    [ "$(loaded_token "$unit")" = "$(cat "$(application_token_file)")" ] ||
      fail "$unit is locked out, because it still runs with an earlier token. Run: systemctl restart $unit"
    echo "raft-sidecar@$name refuses the token that $unit has loaded. Unless the application has another one, add a line from \`raft-sidecar token application application\` to API_TOKENS_FILE, and install that file." >&2
  done
}

# Waits until the node has read its file again.
wait_for_tokens() { # ADDED REMOVED
  for _ in $(seq 20); do
    if [ -n "$1" ]; then ! ask_about "$1" >/dev/null || return 0; else ask_about "$2" >/dev/null || return 0; fi
    sleep 0.5
  done
  fail "raft-sidecar@$name has not taken over the new tokens. To see why: journalctl --unit raft-sidecar@$name"
}

keep_tokens() { # PATH
  listed=$("$node" "$program" tokens "$1")
  [ -n "$(single_token)" ] || printf '%s\n' "$listed" | grep -q ' operator$' ||
    fail "$1 has no operator, which backups and this installer need. Add one: raft-sidecar token root operator"
  old=$(tokens_in "$(tokens_file)")
  new=$(tokens_in "$1")
  accepted="$new
$(single_token)"
  for_application=$(tokens_in "$1" application | tail -n 1)
  # The application also runs while its node is stopped, or not yet installed.
  for unit in $(applications); do
    [ -z "$for_application" ] || [ -z "$(first_missing "$(loaded_token "$unit")" "$accepted")" ] ||
      fail "$1 lacks the token that $unit runs with, so it would be locked out. First run: raft-sidecar-install --hand-over $name $1 && systemctl restart $unit. See $package/docs/operate/security.md"
  done
  is_following=
  if systemctl is-active --quiet "raft-sidecar@$name"; then
    provide_application_token
    [ -z "$for_application" ] || [ -z "$(first_missing "$(cat "$(application_token_file)")" "$accepted")" ] ||
      fail "$1 lacks the token that the application has now, so it would be locked out. First run \`raft-sidecar-install --hand-over $name $1\`, and restart the application. See $package/docs/operate/security.md"
    case $(ask_about "$(printf '%s\n' "$old" | head -n 1)" || true) in '' | 'anonymous '*) ;; *) is_following=yes ;; esac
  fi
  install -d -m 700 "$settings/private"
  install -d -m 755 "$settings/private/$name"
  put "$(tokens_file)" 644 "$(cat "$1")"
  remove_secret API_TOKENS
  added=$(first_missing "$new" "$old")
  removed=$(first_missing "$old" "$accepted")
  [ -z "$is_following" ] || [ -z "$added$removed" ] || wait_for_tokens "$added" "$removed"
  [ -z "$for_application" ] || put "$(application_token_file)" 600 "$for_application"
}

drop_in() {
  echo "$units/raft-sidecar@$name.service.d/credentials.conf"
}

has_tokens() {
  [ -e "$(tokens_file)" ] || [ -n "$(single_token)" ] ||
    [ -n "$(saved_value API_TOKEN)$(saved_value API_TOKEN_FILE)$(saved_value API_TOKENS_FILE)" ]
}

# A new service is open only on request. The installer draws no tokens, because they would differ on each machine.
check_tokens() { # [SETTING=VALUE ...]
  chosen=
  for setting; do
    case $setting in
      API_TOKEN_FILE=) [ -z "$(single_token)" ] ||
        fail "Cannot empty API_TOKEN_FILE. To remove that token, delete $(credential API_TOKEN), and repeat this command" ;;
      API_TOKENS_FILE= | API_TOKEN_FILE=-) ;;
      API_TOKENS_FILE=* | API_TOKEN_FILE=*) [ -r "${setting#*=}" ] || fail "Cannot read the file for ${setting%%=*}. Nothing was changed" ;;
      *) continue ;;
    esac
    chosen=yes
  done
  [ -z "$chosen" ] || return 0
  # A first attempt that has failed leaves settings behind, and perhaps an empty data directory. That is not a service.
  if [ -e "$env" ] && { [ -e "$(drop_in)" ] || [ -e "$(data_directory)/metafile" ] || has_tokens; }; then return; fi
  fail "Cannot set up raft-sidecar@$name without tokens, because every user of this machine could do everything. Nothing was changed. Run \`(umask 077 && raft-sidecar token root operator > $name.tokens && raft-sidecar token application application >> $name.tokens)\` once, copy the file to every machine, and add API_TOKENS_FILE=$name.tokens. If the cluster runs already, give its file instead. To run without tokens, add API_TOKENS_FILE= with an empty value"
}

# Whether the service gets its secret beside certificates. That lasts until one of the two is given again.
keeps_secret() { # [ARGUMENT ...]
  case " $* " in
    *' --keep-secret '*) true ;;
    *' PEER_SECRET_FILE='* | *' TLS_CERT='*) false ;;
    *) grep -qs '^LoadCredential=PEER_SECRET:' "$(drop_in)" ;;
  esac
}

# Passes the files on to the service.
write_drop_in() { # [ARGUMENT ...]
  lines='[Service]
LoadCredential='
  certificates=
  for setting in TLS_CERT TLS_KEY TLS_CA; do
    [ ! -e "$(credential "$setting")" ] || certificates="$certificates $setting"
  done
  case $certificates in
    '') [ -e "$(credential PEER_SECRET)" ] ||
      fail "The members share a secret: run \`raft-sidecar secret > peer.secret\` once, copy the file to every machine, and add PEER_SECRET_FILE=peer.secret" ;;
    ' TLS_CERT TLS_KEY TLS_CA') ;;
    *) fail "TLS_CERT, TLS_KEY and TLS_CA are needed together, and only$certificates is given" ;;
  esac
  secret=PEER_SECRET
  [ -z "$certificates" ] || keeps_secret "$@" || secret=
  for setting in $secret $certificates API_TOKEN APP_SECRET APP_HEADERS; do
    [ ! -e "$(credential "$setting")" ] || lines="$lines
LoadCredential=$setting:$(credential "$setting")"
  done
  [ -n "$opens" ] || [ ! -e "$(tokens_file)" ] || lines="$lines
BindReadOnlyPaths=$settings/private/$name:/run/raft-sidecar-tokens
Environment=API_TOKENS_FILE=/run/raft-sidecar-tokens/tokens"
  install -d -m 755 "$units/raft-sidecar@$name.service.d"
  put "$(drop_in)" 644 "$lines"
  systemctl daemon-reload
}

# The service can write only into its own directory, unless a drop-in of the operator allows more.
check_data_directory() { # PATH
  case $1/ in / | "$data/$name/"* | "/var/lib/raft-sidecar/$name/"*) return ;; esac
  [ -z "$(systemctl show --property ReadWritePaths --property BindPaths --value "raft-sidecar@$name")" ] || return 0
  fail "The service cannot write to DATA_DIR=$1. Leave DATA_DIR out. To keep the data on another disk, mount that disk at $data"
}

data_directory() {
  directory=$(saved_value DATA_DIR) || exit
  case $directory in /*) echo "$directory" ;; *) echo "$data/$name/$directory" ;; esac
}

disks_file() { # SERVICE
  echo "$units/$1@$name.service.d/raft-sidecar-disks.conf"
}

# Prints the first mount point that the service has used, and that has no disk now.
missing_disk() { # SERVICE
  sed -n 's/%%/%/g; s/^AssertPathIsMountPoint=//p' "$(disks_file "$1")" 2>/dev/null | while read -r path; do
    mountpoint -q "$path" || { echo "$path" && break; }
  done
}

# Prints the lines of a unit for each path on standard input. RequiresMountsFor= follows no symlink, and ignores a disk
# that is not in /etc/fstab. The assertion keeps the service from starting without such a disk.
disk_lines() {
  while read -r given; do
    path=$(realpath -m "$given")
    printf 'RequiresMountsFor="%s"\n' "$(realpath -ms "$given")" "$path"
    while [ -n "$path" ]; do
      ! mountpoint -q "$path" || echo "AssertPathIsMountPoint=$path"
      path=${path%/*}
    done
  done | sed 's/%/%%/g' | LC_ALL=C sort -u
}

# Ties a service to the disks of these paths, and of those that the operator's drop-ins let it write to.
tie_to_disks() { # SERVICE PATH ...
  service=$1
  shift
  # A disk must not be forgotten because it is missing.
  [ -z "$(missing_disk "$service")" ] || return 0
  lines=$({
    printf '%s\n' "$@"
    systemctl show --property ReadWritePaths --property BindPaths --value "$service@$name" | tr ' ' '\n' | sed -n 's/:.*//; /^\//p'
  } | disk_lines)
  install -d -m 755 "$units/$service@$name.service.d"
  put "$(disks_file "$service")" 644 "[Unit]
$lines"
}

record_disks() {
  directory=$(data_directory)
  tie_to_disks raft-sidecar "$data/$name" "$directory"
  tie_to_disks raft-sidecar-backup "$backups/$name"
  # The copy also names a disk that is missing now.
  install -d -m 755 "$units/raft-sidecar-backup-log@$name.service.d"
  put "$(disks_file raft-sidecar-backup-log)" 644 "$(cat "$(disks_file raft-sidecar-backup)")"
  systemctl daemon-reload
  (check_disks raft-sidecar-backup) || true
}

check_disks() { # SERVICE
  missing=$(missing_disk "$1")
  [ -z "$missing" ] ||
    fail "$1@$name cannot start, because no disk is mounted at $missing. Mount the disk or its replacement. If the service should no longer use a disk there, delete $(disks_file "$1"), and run this command again"
}

# The choice is kept in drop-ins, so neither an upgrade nor --uninstall changes it.
choose_backup_log() { # never|with-backups|every-minute
  flag=$units/raft-sidecar-backup@$name.service.d/raft-sidecar-log.conf
  timer=$units/raft-sidecar-backup@$name.timer.d/raft-sidecar-log.conf
  install -d -m 755 "${flag%/*}" "${timer%/*}"
  if [ "$1" = never ]; then rm -f "$flag"; else put "$flag" 644 '[Service]
Environment=WITH_LOG=--with-log'; fi
  if [ "$1" = every-minute ]; then put "$timer" 644 '[Unit]
Wants=raft-sidecar-backup-log@%i.timer'; else
    rm -f "$timer"
    systemctl stop "raft-sidecar-backup-log@$name.timer"
  fi
}

# Runs before each start of the node, which cannot read its backups. src/server/config/service-manager.ts reads
# the marks.
look_for_backups() {
  # This mark stays when the disk is missing, fails or hangs.
  mkdir -p "$RUNTIME_DIRECTORY/backups-unknown"
  [ -z "$(missing_disk raft-sidecar-backup)" ] || return 0
  found=$([ ! -e "$backups/$name" ] || find "$backups/$name/" -maxdepth 1 -name '*.snapshot' -print -quit)
  if [ -n "$found" ]; then mkdir -p "$RUNTIME_DIRECTORY/backups-found"; else rm -df "$RUNTIME_DIRECTORY/backups-found"; fi
  rmdir "$RUNTIME_DIRECTORY/backups-unknown"
}

# Runs the operator's program that copies the backups, and tells the cluster its outcome. Without a majority, the
# report of a good copy fails, but the unit does not.
after_backup() { # PROGRAM [ARGUMENT ...]
  copier=$settings/after-backup
  [ -x "$copier" ] || return 0
  # A mirror of a directory without a backup would delete the copies.
  [ -n "$(find "$backups/$name/" -maxdepth 1 -name '*.snapshot' -print -quit)" ] || return 0
  set -- "$@" snapshot --instance "$name"
  # The lock also covers the report, so that the reports of two runs keep their order.
  exec 9>"$locks/raft-sidecar-after-backup-$name.lock"
  if ! flock --timeout 1800 9; then
    "$@" --max-age 3h --copy-failed "The previous run of $copier has not ended within 30 minutes" || true
    exit 1
  fi
  # A pipe would wait for programs that stay in the background, such as a shared connection of ssh.
  errors=$locks/raft-sidecar-after-backup-$name.errors
  trap 'cat "$errors" >&2; rm -f "$errors"' EXIT
  trap 'exit 143' TERM
  code=0
  "$copier" "$backups/$name" 2>"$errors" 9>&- || code=$?
  if [ "$code" = 0 ]; then
    "$@" --copied || true
    return
  fi
  { tail -c 16000 "$errors" | tail -n 5 && echo " (after-backup has failed with exit code $code)"; } |
    "$@" --max-age 3h --copy-failed - || true
  exit 1
}

use_name() { # NAME
  name=$1
  case $name in . | .. | *[!A-Za-z0-9_.-]*) fail "Not a name for a service. Begin with a name of letters, digits and _ . -, such as orders" ;; esac
  env=$settings/$name.env
}

# src/cli/cluster/agent.ts does the work that needs the node's own code.
agent() { # COMMAND [ARGUMENT ...]
  "$node" "$program" --agent "$name" "$@"
}

check_settings() { # [SETTING=VALUE ...]
  agent --check "$@" || fail 'Cannot use these settings. Nothing was changed'
}

# Refuses while the node, or a member that it reaches, is too old for a rolling upgrade. A stopped node passes.
check_release() {
  ! systemctl is-active --quiet "raft-sidecar@$name" || agent --check-release || fail 'Nothing was changed'
}

is_held() {
  [ -e "/run/systemd/system/raft-sidecar@$name.service.d/raft-sidecar-hold.conf" ]
}

install_instance() { # NAME [SETTING=VALUE ...]
  use_name "$1"
  shift
  check_systemd
  find_node
  check_application_urls "$@"
  log=
  restarts=yes
  [ -e "$env" ] || log=with-backups
  for setting; do
    case $setting in
      --backup-log=never | --backup-log=with-backups | --backup-log=every-minute) log=${setting#*=} ;;
      --no-restart) restarts= ;;
      --backup-log*) fail "Give --backup-log=never, --backup-log=with-backups or --backup-log=every-minute" ;;
    esac
  done
  check_disks raft-sidecar
  opens=
  [ -e "$env" ] || case " $*" in
    *" MEMBERS="* | *" JOIN="*) ;;
    *) fail "Give MEMBERS=n1=10.0.0.1:4000,... to found a cluster, or JOIN=10.0.0.1:4000 to join one" ;;
  esac
  check_tokens "$@"
  check_settings "$@"
  ! is_held || restarts=
  [ -z "$restarts" ] || check_release
  [ -n "$restarts" ] || [ ! -e "$(tokens_file)" ] || case " $* " in
    *' API_TOKENS_FILE= '*) fail 'Removing the tokens needs a restart. Repeat this command without --no-restart or a hold' ;;
  esac
  install_units
  install -d -m 755 "$settings"
  [ -z "$log" ] || choose_backup_log "$log"
  if [ ! -e "$env" ]; then
    put "$env" 644 "# $package/.env.example explains all settings. Restart raft-sidecar@$name after a change."
    set_setting NODE_ID "$(uname -n)"
    set_setting CLUSTER "$name"
  fi
  # A new application starts as soon as it has a token, and reads its variables only then.
  [ -s "$(application_token_file)" ] || provide_application_urls "$@"
  for setting; do
    value=${setting#*=}
    case $setting in
      --keep-secret | --no-restart | --backup-log=* | API_TOKEN_FILE=) ;;
      PEER_SECRET_FILE=*)
        keep_credential PEER_SECRET "$value"
        keeps_secret "$@" || for part in TLS_CERT TLS_KEY TLS_CA; do rm -f "$(credential "$part")"; done
        ;;
      API_TOKENS_FILE=) opens=yes ;;
      API_TOKENS_FILE=*)
        keep_tokens "$value"
        opens=
        ;;
      API_TOKEN_FILE=*) keep_single_token "$value" ;;
      APP_SECRET_FILE=*) keep_credential APP_SECRET "$value" ;;
      APP_HEADERS_FILE=) rm -f "$(credential APP_HEADERS)" ;;
      APP_HEADERS_FILE=*) keep_credential APP_HEADERS "$value" ;;
      TLS_CERT=* | TLS_KEY=* | TLS_CA=*) keep_credential "${setting%%=*}" "$value" ;;
      PEER_SECRET=* | API_TOKEN=* | API_TOKENS=* | APP_SECRET=* | APP_HEADERS=*)
        fail "Every user could read ${setting%%=*} in $env: write it into a file, and give ${setting%%=*}_FILE=PATH"
        ;;
      NODE_EXTRA_CA_CERTS=?*) keep_authorities "$value" ;;
      [A-Z]*=*)
        [ "${setting%%=*}" != DATA_DIR ] || check_data_directory "$value"
        set_setting "${setting%%=*}" "$value"
        ;;
      *) fail "Not a setting: the argument that begins with \"${setting%%[!A-Za-z0-9_.-]*}\". Give NAME=VALUE" ;;
    esac
  done
  rm -f "$units/raft-sidecar@$name.service.d/raft-sidecar-removed.conf"
  write_drop_in "$@"
  record_disks
  provide_application_urls
  provide_application_token
  systemctl enable --quiet "raft-sidecar@$name" "raft-sidecar-backup@$name.timer"
  systemctl start "raft-sidecar-backup@$name.timer"
  if [ -z "$restarts" ]; then
    echo "raft-sidecar@$name is set up, and was not started or restarted."
    return
  fi
  # A node that runs must be ready again before the next machine changes. A new one may have to wait for the other
  # machines.
  if ! systemctl is-active --quiet "raft-sidecar@$name"; then
    start "$name"
  elif is_outdated; then
    restart "$name"
  fi
  # Until the restart, the installer itself needed a token.
  [ -z "$opens" ] || rm -rf "${settings:?}/private/$name"
  has_tokens ||
    echo "raft-sidecar@$name has no tokens, so every user of this machine may do everything. See $package/docs/operate/security.md" >&2
  check_applications
  [ ! -e "$settings/$name.managed" ] || echo "Put changed settings into cluster.yaml too, or its next apply reverts them." >&2
  echo "raft-sidecar@$name runs. Its settings are in $env. To see the cluster: raft-sidecar status --instance $name"
}

# Whether the service has started before its last change. An earlier run may have changed it, and then failed.
is_outdated() {
  set --
  # systemd 247 ignores --timestamp, and find does not know the name of every zone.
  started=$(TZ=UTC systemctl show --timestamp=us+utc --property ExecMainStartTimestamp --value "raft-sidecar@$name")
  for setting in $credentials; do set -- "$@" "$(credential "$setting")"; done
  authorities=$(saved_value NODE_EXTRA_CA_CERTS)
  [ -z "$authorities" ] || set -- "$@" "$authorities"
  [ -n "$(find -H "$env" "$units/raft-sidecar@.service" "$units/raft-sidecar@$name.service.d" "$@" -newermt "$started" 2>/dev/null)" ]
}

start() { # NAME
  systemctl restart "raft-sidecar@$1" && return
  journalctl --unit "raft-sidecar@$1" --priority warning --lines 5 --output cat --no-pager >&2
  fail "raft-sidecar@$1 did not start. To see more: systemctl status raft-sidecar@$1"
}

# Asks a node that runs with another API_LISTEN or API_TOKEN than its settings have now. Its process still has the
# variables that it has started with.
ask_as_started() { # NAME
  pid=$(systemctl show --property MainPID --value "raft-sidecar@$1")
  tr '\0' '\n' 2>/dev/null <"/proc/$pid/environ" | {
    variables=$(cat)
    [ -n "$variables" ] || exit 0
    for variable in API_LISTEN API_TOKEN API_TOKEN_FILE CREDENTIALS_DIRECTORY; do
      export "$variable=$(printf '%s\n' "$variables" | sed -n "s/^$variable=//p")"
    done
    cd / && API_TOKENS_FILE=$settings/private/$1/tokens timeout 10 "$node" "$program" status --safe-to-stop --json 2>&1
  }
}

# Reads the answer of `status --safe-to-stop`. Prints `yes` when the node may stop, or when waiting would not help
# because it has too few voters. Prints `idle` when there is no majority to lose, `unknown` when the node has not
# answered, and otherwise why it cannot stop.
judge() {
  "$node" -e '
    const [text = "{}"] = /^\{.*/m.exec(require("node:fs").readFileSync(0, "utf8")) ?? []
    const { error, safeToStop, reason, detail = "unknown" } = JSON.parse(text)
    if (safeToStop || reason === "too-few-voters") console.log("yes")
    else console.log(reason === "no-leader" || error?.code === "not-founded" ? "idle" : detail)
  '
}

# Prints what `judge` prints, or `yes` when the service does not run.
can_stop() { # NAME
  systemctl is-active --quiet "raft-sidecar@$1" || { echo yes && return; }
  verdict=$(timeout 10 "$node" "$program" status --instance "$1" --safe-to-stop --json 2>&1 | judge)
  [ "$verdict" != unknown ] || verdict=$(ask_as_started "$1" | judge)
  echo "$verdict"
}

# Restarts a running node once the other nodes can do without it. Then it waits until this node can replace the next
# one.
restart() { # NAME [--node-only]
  for _ in 1 2 3 4 5 6 7 8 9 10; do
    answer=$(can_stop "$1")
    [ "$answer" != yes ] || break
    sleep 1
  done
  case $answer in
    yes)
      start "$1"
      if [ -n "${2:-}" ]; then agent --wait; else "$node" "$program" status --instance "$1" --wait 5m; fi
      ;;
    idle) start "$1" ;;
    unknown) fail "Cannot restart raft-sidecar@$1, because it does not say whether the other nodes can do without it. Run \`raft-sidecar status\` on another machine. If all others are well: systemctl restart raft-sidecar@$1" ;;
    *) fail "Cannot restart raft-sidecar@$1. $answer To restart it anyway: systemctl restart raft-sidecar@$1" ;;
  esac
}

# These commands load the whole store, so they need the heap of the service.
with_heap() { # COMMAND [ARGUMENT ...]
  heap=$({ systemctl show --property Environment --value "raft-sidecar@$name" && saved_value NODE_OPTIONS; } |
    grep -Eo -- '--max[-_]old[-_]space[-_]size=[0-9]+' | tail -n 1)
  action=$1
  shift
  set -- "$action" --instance "$name" "$@"
  if [ -n "$launcher" ]; then set -- "$launcher" "$@"; else set -- "$node" "$program" "$@"; fi
  NODE_OPTIONS=$heap "$@"
}

# Runs a command of raft-sidecar while the service is stopped. If it fails, the service runs only if it ran before.
while_stopped() { # COMMAND [ARGUMENT ...]
  before=$(systemctl is-active "raft-sidecar@$name" || true)
  # An application that restarts would cancel an ordinary stop.
  systemctl stop --job-mode=replace-irreversibly "raft-sidecar@$name"
  code=0
  with_heap "$@" || code=$?
  if [ "$code" != 0 ]; then
    case $before in active | activating) start "$name" ;; esac
    exit "$code"
  fi
  ! is_held || { echo "raft-sidecar@$name stays stopped until: raft-sidecar-install $name --release" && return; }
  start "$name"
  echo "Started raft-sidecar@$name."
  [ "$1" = reset ] || echo "To reset and start each other node, run there: raft-sidecar-install $name --rejoin"
}

# Whether an argument of --restore or --recover names files, and is neither an option nor the value of one.
is_source() { # PREVIOUS ARGUMENT
  case $1 in --until | --listener-at | --log | --keep-as | --without) return 1 ;; esac
  case $2 in -*) return 1 ;; esac
}

restore() { # [ARGUMENT ...]
  given=
  previous=
  for argument; do
    ! is_source "$previous" "$argument" || given=yes
    previous=$argument
  done
  if [ -z "$given" ]; then
    [ -d "$backups/$name" ] || fail "Cannot restore: $backups/$name does not exist. Give a directory of backups after --restore"
    set -- "$backups/$name" "$@"
  fi
  case " $* " in *' --dry-run '*) with_heap restore --replace "$@"; return ;; esac
  # Files that cannot be restored must not cost a running node its restart.
  ! systemctl is-active --quiet "raft-sidecar@$name" || with_heap restore --replace --dry-run "$@" >/dev/null
  while_stopped restore --replace "$@"
}

recover() { # [ARGUMENT ...]
  directory=$(data_directory)
  unset old
  previous=
  for argument; do
    shift
    if [ -z "${old+given}" ] && is_source "$previous" "$argument"; then old=$argument; else set -- "$@" "$argument"; fi
    previous=$argument
  done
  if [ -n "${old+given}" ]; then
    case ${old%/} in */*) ;; *) old=$directory/$old ;; esac
    # `recover --replace` would change any other directory, and leave the data of the service as it is.
    directory=$(find -H "$directory" -mindepth 1 -maxdepth 1 -type d -name 'old-*Z' -samefile "${old%/}/" 2>/dev/null) || true
    [ -n "$directory" ] ||
      fail "Cannot recover $old: it is not an old directory of raft-sidecar@$name. Nothing was changed. \`raft-sidecar reset --instance $name --list\` names them"
  fi
  while_stopped recover "$directory" --replace "$@"
}

# No node runs beside the marker of an interrupted command, so a refusal stops none.
undo() { # [ARGUMENT ...]
  [ -e "$(data_directory)/replacing" ] ||
    fail "Cannot undo: raft-sidecar@$name has no interrupted command. Nothing was changed. To go back to earlier files, run \`raft-sidecar-install $name --recover OLD-DIRECTORY\` on one machine, which keeps fencing tokens rising. First read $package/docs/operate/other-tools.md" 65
  while_stopped reset --undo "$@"
}

begin_empty() { # [ARGUMENT ...]
  [ $# = 0 ] || fail 'Give nothing after --begin-empty'
  check_disks raft-sidecar-backup
  [ ! -e "$(data_directory)/metafile" ] || fail "Cannot begin empty: raft-sidecar@$name has data. Nothing was changed"
  [ ! -e "$(data_directory)/join-only" ] ||
    fail "Cannot begin empty: after --rejoin, raft-sidecar@$name only joins a cluster. Nothing was changed"
  if [ -n "$(find "$backups/$name/" -maxdepth 1 -name '*.snapshot' 2>/dev/null)" ]; then
    aside=$backups/$name/old-$(date -u +%Y%m%dT%H%M%SZ)
    mkdir -p "$aside"
    # after-backup must not mirror a half-empty directory. So it waits, and the files that it keeps here go first.
    (
      flock 9
      find "$backups/$name/" -maxdepth 1 ! -type d ! -name '*.snapshot' ! -name '*.log' -exec mv -t "$aside" {} +
      find "$backups/$name/" -maxdepth 1 ! -type d -exec mv -t "$aside" {} +
    ) 9>"$locks/raft-sidecar-after-backup-$name.lock"
    echo "The backups are now in $aside, and stay there until you delete them."
  fi
  start "$name"
  echo "Started raft-sidecar@$name. An empty cluster begins when no machine in MEMBERS has data or backups."
}

replace_data() { # NAME FORM [ARGUMENT ...]
  use_name "$1"
  form=$2
  shift 2
  case " $* " in *' --help '* | *' -h '*) usage && exit ;; esac
  [ -e "$env" ] || fail "This machine has no service raft-sidecar@$name"
  check_disks raft-sidecar
  find_node
  record_disks
  case $form in
    --restore) restore "$@" ;;
    --recover) recover "$@" ;;
    --rejoin) while_stopped reset "$@" ;;
    --undo) undo "$@" ;;
    --begin-empty) begin_empty "$@" ;;
  esac
}

# Names of all services: those with settings, and those that systemd knows.
instances() {
  {
    find "$settings" -name '*.env' -printf '%f\n' 2>/dev/null | sed 's/\.env$//'
    systemctl list-units --all --plain --no-legend 'raft-sidecar@*.service' | sed 's/^raft-sidecar@\(.*\)\.service .*/\1/'
  } | sort -u
}

upgrade() {
  check_systemd
  find_node
  # All services share the units, so after a crash each would start with the new program.
  for name in $(instances); do check_release; done
  install_units
  refused=
  for name in $(instances); do
    # systemd also knows a service that an application only wants. That application must not start before its token exists.
    env=$settings/$name.env
    if [ -e "$env" ]; then
      # Settings that cannot be read do not hold back the other services.
      agent --get "$env" NODE_ID >/dev/null || { refused="$refused raft-sidecar@$name" && continue; }
      provide_application_urls
      provide_application_token
      record_disks
    fi
    if systemctl is-active --quiet "raft-sidecar@$name"; then
      # One cluster that cannot do without its node does not hold back the others.
      (check_settings && restart "$name") || refused="$refused raft-sidecar@$name"
    elif systemctl is-failed --quiet "raft-sidecar@$name"; then
      echo "raft-sidecar@$name has failed before, and is not restarted. To see why: systemctl status raft-sidecar@$name" >&2
    elif [ -e "$env" ]; then
      echo "raft-sidecar@$name is not running, and is not restarted. To start it: raft-sidecar-install $name" >&2
    fi
  done
  [ -z "$refused" ] || fail "Not upgraded:$refused"
}

# An application that restarts would cancel an ordinary stop. It also starts its node again while the unit exists.
stop_all() { systemctl stop --job-mode=replace-irreversibly 'raft-sidecar@*' 'raft-sidecar-backup@*' 'raft-sidecar-backup-log@*'; }

uninstall() {
  stop_all
  # `disable` accepts no patterns.
  for name in $(instances); do
    systemctl disable --quiet "raft-sidecar@$name" "raft-sidecar-backup@$name.timer" 2>/dev/null || true
  done
  # The drop-ins are settings, so they stay. Without them, a node that is installed again would require no token.
  for unit in $unit_files; do rm -f "$units/$unit"; done
  rm -f "$needrestart"
  systemctl daemon-reload
  stop_all
  systemctl reset-failed 'raft-sidecar@*' 'raft-sidecar-backup@*' 'raft-sidecar-backup-log@*' 2>/dev/null || true
  echo "Removed the services. The data is still in $data, the backups are in $backups,"
  echo "and settings and secrets are in $settings."
}

umask 077
# The services do not get the options of this shell.
unset NODE_OPTIONS node
[ "${1:-}" != --help ] || { usage && exit; }
[ "$(id -u)" = 0 ] || fail 'Run this as root'
[ -d /run/systemd/system ] || fail 'This machine does not run systemd. Start raft-sidecar run with its own supervisor'
case ${1:-} in
  --hand-over)
    [ $# = 3 ] || fail 'Give the name of the service, and the file of tokens'
    use_name "$2"
    [ -e "$env" ] || fail "This machine has no service raft-sidecar@$name"
    find_node
    hand_over "$3"
    ;;
  --restart)
    case $#${3:-} in 2 | 3--node-only) ;; *) fail 'Give the name of the service' ;; esac
    use_name "$2"
    ! is_held || fail "raft-sidecar@$name is held. To start it: raft-sidecar-install $name --release"
    check_systemd
    find_node
    check_settings
    check_release
    restart "$2" "${3:-}"
    ;;
  --look-for-backups)
    use_name "$2"
    look_for_backups
    ;;
  --after-backup)
    [ $# -ge 3 ] || fail 'Give the name of the service, and the program raft-sidecar'
    use_name "$2"
    shift 2
    after_backup "$@"
    ;;
  --upgrade) upgrade ;;
  --uninstall) uninstall ;;
  '' | -*) usage && exit 1 ;;
  *) case ${2:-} in
    --restore | --recover | --rejoin | --undo | --begin-empty) replace_data "$@" ;;
    --report | --hold | --release)
      [ $# = 2 ] || fail "Give nothing after $2. See raft-sidecar-install --help"
      use_name "$1"
      [ -e "$env" ] || [ "$2" = --report ] || echo "This machine has no service raft-sidecar@$name yet." >&2
      find_node
      agent "$2"
      ;;
    *) install_instance "$@" ;;
  esac ;;
esac
