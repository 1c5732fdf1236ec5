#!/usr/bin/env bash
# Lists the random walks, each as a package and a test. A walk is a test that calls rapid.Check or the package testing/seeds.
# If a helper makes that call, all tests of its file count.
set -euo pipefail
cd "$(dirname "$0")/.."

draws='rapid[.]Check[(]|seeds[.](First|Range)[(]'
for file in $(git grep --untracked -lE "$draws" -- '*_test.go' ':!testing/'); do
  awk -v draws="$draws" -v package="./$(dirname "$file")" '
    /^func / { name = $2; sub(/\(.*/, "", name) }
    /^func Test/ && name != "TestMain" { tests[name] }
    $0 ~ draws { if (name in tests) walks[name]; else helperDraws = 1 }
    END { for (test in tests) if (helperDraws || test in walks) print package, test }
  ' "$file"
done | sort
