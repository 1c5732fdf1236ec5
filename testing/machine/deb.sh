#!/usr/bin/env bash
# Usage: deb.sh DIRECTORY COMMIT
#
# Builds the Debian package of an earlier commit into the directory, with that commit's own Makefile and packaging.
set -euo pipefail
cd "$(dirname "$0")/../.."
to=$1
commit=$2

if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
  echo "this clone lacks the commit $commit. If it is shallow, run: git fetch --unshallow" >&2
  exit 1
fi

# The build takes its version from git, so an archive of the sources would not do.
git init --quiet "$to/source"
realpath "$(git rev-parse --git-path objects)" >"$to/source/.git/objects/info/alternates"
git -C "$to/source" checkout --quiet --detach "$commit"
MAKEFLAGS= make -C "$to/source" deb
mv "$to"/source/bin/minictl_*.deb "$to/minictl.deb"
rm -rf "$to/source"
