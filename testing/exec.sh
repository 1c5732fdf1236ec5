#!/usr/bin/env bash
# Usage: [TIER=ci|release|soak|all] go test -exec 'exec.sh FILE'
#
# Runs a package's tests of one tier, by default those of make test. It adds a line to FILE: their user and system seconds, and
# the package's directory.
set -eu
selection=-test.run=.
if [ "${TIER:-}" != all ]; then
  selection=$("$(dirname "$0")/../bin/select" flag "${TIER:-}")
fi

TIMEFORMAT="%U %S $PWD"
{ time "$(dirname "$0")/pages.sh" "${@:2}" "$selection" 2>&3 3>&-; } 3>&2 2>>"$1"
