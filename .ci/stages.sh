# shellcheck shell=bash
# Runs named stages, and reports their times. The caller defines a function `stage_NAME` for each of them.

# Usage: run_stages ROUND... -- [--keep-going] [STAGE...]
# A round is a list of stages that run at the same time. It begins when the round before it has ended.
run_stages() {
  local rounds=() chosen=() keeps_going=false has_failed=false word round name
  while [ "$1" != -- ]; do
    rounds+=("$1")
    shift
  done
  shift
  for word in "$@"; do
    if [ "$word" = --keep-going ]; then
      keeps_going=true
    elif [[ $word != *' '* && " ${rounds[*]} " == *" $word "* ]]; then
      chosen+=("$word")
    else
      printf 'Usage: .ci/run [--keep-going] [STAGE...]\nStages: %s\n' "${rounds[*]}" >&2
      return 64
    fi
  done

  records=$(mktemp -d)
  trap 'rm -rf "$records"' EXIT
  : >"$records/table"
  for round in "${rounds[@]}"; do
    local names=()
    for name in $round; do
      if [[ ${#chosen[@]} = 0 || " ${chosen[*]} " == *" $name "* ]]; then names+=("$name"); fi
    done
    run_round "${names[@]}"
    if [ "$has_failed" = true ] && [ "$keeps_going" = false ]; then break; fi
  done
  print_summary
  [ "$has_failed" = false ]
}

# Shows the output of one stage after the other. It goes through a file, because a process that outlives its stage
# would keep a pipe open.
run_round() {
  local name
  local -A pids
  for name in "$@"; do
    : >"$records/$name.log"
    measure "$name" &
    pids[$name]=$!
  done
  for name in "$@"; do
    printf '\n==== %s\n' "$name"
    tail -n +1 -f -s 0.2 --pid "${pids[$name]}" "$records/$name.log"
    wait "${pids[$name]}" || has_failed=true
    tee -a "$records/table" <"$records/$name.row" | awk '{ print "==== " $1 ": " $2 " after " $3 " s, with " $4 " s of CPU time" }'
  done
}

# Runs a stage, and writes its row: name, result, seconds, seconds of CPU time, and how busy the machine was in percent.
measure() {
  local TIMEFORMAT='%0R %0U %0S' before status result=passed
  before=$(machine_ticks)
  # Left of `||`, a stage would ignore `set -e`, and go on after a failed command.
  set +e
  # Without the inner braces, the times would go into the log.
  { time { (set -e; "stage_$1") >>"$records/$1.log" 2>&1; }; } 2>"$records/$1.time"
  status=$?
  [ "$status" = 0 ] || result=FAILED
  echo "$1 $result $(tail -n 1 "$records/$1.time") $before $(machine_ticks)" |
    awk '{ print $1, $2, $3, $4 + $5, ($9 > $7 ? int(100 * ($8 - $6) / ($9 - $7)) : 0) }' >"$records/$1.row"
  return "$status"
}

# The ticks of all cores since the boot: those with work, and all.
machine_ticks() {
  awk '$1 == "cpu" { busy = $2 + $3 + $4 + $7 + $8 + $9; printf "%.0f %.0f", busy, busy + $5 + $6 }' /proc/stat
}

# Ends with the sum of the test runner's closing lines, in their form.
print_summary() {
  local format='%-20s %-7s %8s %8s %14s\n'
  echo
  awk -v format="$format" -v seconds="$SECONDS" '
    BEGIN { printf format, "stage", "result", "time", "CPU", "machine busy" }
    { printf format, $1, $2, $3 " s", $4 " s", $5 " %"; cpu += $4; if ($2 != "passed") failed = 1 }
    END { printf format, "all", failed ? "FAILED" : "passed", seconds " s", cpu " s", "" }' "$records/table"
  awk '/^[0-9]+ passed, [0-9]+ failed, [0-9]+ skipped$/ { passed += $1; failed += $3; skipped += $5; found = 1 }
    END { if (found) printf "\n%d passed, %d failed, %d skipped\n", passed, failed, skipped }' "$records"/*.log
}
