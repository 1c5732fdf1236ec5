#!/usr/bin/env bash
# Usage: durations.sh NAME
#
# Turns NAME.json, the output of go test -json, into NAME.txt: seconds, result, package and test, longest first.
set -euo pipefail

sed -nE 's/.*"Action":"(pass|fail|skip)","Package":"([^"]*)"(,"Test":"(.*)")?,"Elapsed":([0-9.]+).*/\5\t\1\t\2\t\4/p' "$1.json" |
  LC_ALL=C sort -rn >"$1.txt"
