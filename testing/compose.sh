#!/usr/bin/env bash
# Builds docker compose and buildx, for the tests alone, into bin/cli-plugins, unless they are there. Debian has no compose of the
# second generation, and "go install" refuses a module that replaces others: so it is built in a copy of its own source. That
# takes some minutes the first time. buildx is the one that compose contains, so most of it is compiled by then; Debian's is too
# old for compose.
set -euo pipefail
cd "$(dirname "$0")/.."

version=v2.40.3
out=$PWD/bin/cli-plugins
[ "$("$out/docker-compose" version --short 2>/dev/null)" = "${version#v}" ] && [ -x "$out/docker-buildx" ] && exit 0

echo "building docker compose $version and its buildx"
src=$(mktemp -d)
trap 'rm -rf "$src"' EXIT
module=$(cd "$src" && go mod download -json "github.com/docker/compose/v2@$version" | sed -n 's/^\t"Dir": "\(.*\)",*$/\1/p')
cp -r "$module/." "$src"
chmod -R u+w "$src"
mkdir -p "$out"
cd "$src"

# build NAME PACKAGE VARIABLE=VERSION
build() {
  CGO_ENABLED=0 go build -mod=mod -trimpath -ldflags "-s -w -X $3" -o "$out/$1.new" "$2"
  mv "$out/$1.new" "$out/$1"
}

buildx=github.com/docker/buildx
build docker-compose ./cmd "github.com/docker/compose/v2/internal.Version=$version"
build docker-buildx $buildx/cmd/buildx "$buildx/version.Version=$(go list -m -f '{{.Version}}' $buildx)"
