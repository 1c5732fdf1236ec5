#!/usr/bin/env bash
# Usage: [PAGES_READ=FILE] go test -exec pages.sh
#
# Runs a test program, and adds the pages that it has opened to FILE, as paths from the top folder. They come from the log that
# Go's test cache uses. That log lacks what child processes open, so a test must read a page itself.
set -euo pipefail
if [ -z "${PAGES_READ:-}" ]; then
  exec "$@"
fi

log=$(mktemp)
trap 'rm -f "$log"' EXIT

"$1" -test.testlogfile="$log" "${@:2}"
LC_ALL=C sed -nE 's/^open (.*\.(md|md\.tmpl|png|svg))$/\1/p' "$log" | sort -u |
  xargs -r -d '\n' realpath --canonicalize-missing --relative-to="$(dirname "$0")/.." -- >>"$PAGES_READ"
