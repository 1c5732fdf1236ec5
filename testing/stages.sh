#!/usr/bin/env bash
# Usage: [ONLY='TARGET...'] stages.sh TARGET...
#        stages.sh --table TARGET...
#
# Runs make targets in turn, and ends with a table of their results. A target that has passed is not repeated until the code
# changes, or a page that it has read. So an interrupted run resumes. To repeat all, remove bin/passed.
# ONLY names the targets to run, whether they have passed or not. --table runs none.
#
# A target adds the names of the pages that it reads to the file $PAGES_READ; pages.sh does that for tests. Its records are:
#
#   bin/passed/TARGET          the commit and the seconds of its last pass, and then its inputs, as sources.sh lists them
#   bin/passed/TARGET.failed   the commit of a failure since then
set -euo pipefail
cd "$(dirname "$0")/.."

records=bin/passed
read -r -a only <<<"${ONLY:-}"

# A variable on make's command line, such as RUN, would narrow a stage that is then recorded as whole.
unset MAKEFLAGS MAKEOVERRIDES ONLY

current_commit() {
  local commit
  commit=$(git rev-parse --short=8 HEAD)
  if [ -n "$(git --no-optional-locks status --porcelain)" ]; then
    commit+=+dirty
  fi
  echo "$commit"
}

# changed_inputs reads lines of sources.sh, and prints the names of those that $sources lacks.
changed_inputs() {
  awk 'NR == FNR { present[$0]; next } !($0 in present) { print $2 }' <(echo "$sources") - | paste -sd ' '
}

# result STAGE judges the stage's records by $sources.
result() {
  local record=$records/$1 changed
  if [ -e "$record.failed" ]; then
    echo "FAILED at $(cat "$record.failed")"
  elif [ ! -e "$record" ]; then
    echo "NOT RUN"
  elif changed=$(tail -n +2 "$record" | changed_inputs) && [ -z "$changed" ]; then
    echo passed
  else
    echo "outdated by $changed"
  fi
}

# run STAGE records the stage's result, and brings $sources up to date.
run() {
  local record=$records/$1 began=$SECONDS before=$sources passed=true commit inputs changed
  commit=$(current_commit)
  echo code >"$record.read"

  echo "== make $1"
  PAGES_READ=$PWD/$record.read "${MAKE:-make}" --no-print-directory "$1" || passed=false

  sources=$(testing/sources.sh)
  inputs=$(awk 'NR == FNR { wasRead[$0]; next } $2 in wasRead' "$record.read" - <<<"$before")
  changed=$(changed_inputs <<<"$inputs")
  rm "$record.read"

  if ! $passed; then
    echo "$commit" >"$record.failed"
  elif [ -n "$changed" ]; then
    echo "make $1 does not count, because its inputs changed meanwhile: $changed" >&2
  else
    printf '%s %d\n%s\n' "$commit" $((SECONDS - began)) "$inputs" >"$record"
    rm -f "$record.failed"
  fi
}

# recap STAGE repeats how the output of each failed test begins, since the later stages bury it. gotestsum has written the file.
recap() {
  local events=bin/test/$1.json test
  [ -e "$events" ] || return 0
  sed -nE 's/.*"Action":"fail",("Package":"[^"]*","Test":"[^"]*"),.*/\1/p' "$events" | while read -r test; do
    grep -F "\"Action\":\"output\",$test," "$events" | sed -nE '1,20s/.*"Output":"(.*)"\}$/\1/p' | while IFS= read -r line; do
      printf '%b' "$line"
    done
  done
}

table() {
  local format='%-24s %-15s %7s  %s\n' stage commit seconds
  printf "$format" STAGE 'LAST PASSED AT' SECONDS RESULT
  for stage in "$@"; do
    commit=- seconds=-
    if [ -e "$records/$stage" ]; then
      read -r commit seconds <"$records/$stage"
    fi
    printf "$format" "$stage" "$commit" "$seconds" "$(result "$stage")"
  done
}

sources=$(testing/sources.sh)
if [ "$1" = --table ]; then
  table "${@:2}"
  exit
fi

for stage in "${only[@]}"; do
  if [[ " $* " != *" $stage "* ]]; then
    echo "ONLY names $stage, which is none of these stages: $*" >&2
    exit 2
  fi
done

wanted=("${only[@]}")
if [ ${#only[@]} = 0 ]; then
  wanted=("$@")
fi

mkdir -p "$records"
trap 'exit 130' INT
for stage in "${wanted[@]}"; do
  if [ ${#only[@]} != 0 ] || [ "$(result "$stage")" != passed ]; then
    run "$stage"
  fi
done

status=0
for stage in "${wanted[@]}"; do
  if [ "$(result "$stage")" != passed ]; then
    status=1
    recap "$stage"
  fi
done

echo
table "$@"
exit $status
