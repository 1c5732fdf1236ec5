#!/usr/bin/env bash
# Lists what a stage can depend on, each line a hash and a name:
#
#   code     Go's version, and all files that git does not ignore, except the pages
#   pages    all pages together
#   PATH     one page
#
# A commit by itself changes no hash.
set -euo pipefail
cd "$(dirname "$0")/.."

# pages.sh knows the same endings.
pages=('*.md' '*.md.tmpl' 'docs/*.png' 'docs/*.svg')

files() { git ls-files -z "$@" | LC_ALL=C sort -zu; }

# hashes PATHSPEC... lists the existing files with their hashes.
hashes() {
  LC_ALL=C comm -z -23 <(files --cached --others --exclude-standard -- "$@") <(files --deleted) | xargs -0 -r sha256sum --
}

summarize() { sha256sum | sed "s/-\$/$1/"; }

git rev-parse --git-dir >/dev/null
{ "${GO:-go}" env GOVERSION && hashes "${pages[@]/#/:!}"; } | summarize code
hashes "${pages[@]}" | summarize pages
hashes "${pages[@]}"
