#!/usr/bin/env bash
# release.sh OS/ARCH... packs the programs that cmd/build has made into bin/release. Called by "make release".
set -euo pipefail
umask 022
export LC_ALL=C # for the order of files
cd "$(dirname "$0")/../.."

version=$(bin/minictl --version | cut -d' ' -f3)

# bin/release appears only when it is complete.
to=$PWD/bin/release.new
trap 'rm -rf "$to"' EXIT
rm -rf bin/release "$to"
mkdir "$to"

# built ARCH prints the folder of the programs for Linux.
built() {
	if [ "$1" = "$HOSTARCH" ]; then echo bin; else echo "bin/linux_$1"; fi
}

# Every archive carries the servers' programs, in the folders linux_ARCH where its client looks for them.
servers=$to/servers
mkdir "$servers"
for platform; do
	if [ "${platform%/*}" = linux ]; then
		install -D -m 755 "$(built "${platform#*/}")/minictl" "$servers/linux_${platform#*/}/minictl"
	fi
done

server() {
	local out
	out=$(built "$arch")
	GOARCH=$arch OUT=$out SERVERS=$servers cmd/packaging/package.sh "$to" tar.gz deb rpm >/dev/null
	bin/sbom "$version" "$out"/minictl{,-daemon,-shim,-init,-edge} >"$name.cdx.json"
}

client() {
	local program=bin/${os}_$arch/minictl stage=$to/stage
	if [ "$os" = windows ]; then
		program+=.exe
	fi

	cmd/packaging/documents.sh "$stage" "bin/${os}_$arch"
	install -m 755 "$program" "$stage"
	cp -R "$servers/." "$stage"
	find "$stage" -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
	if [ "$os" = windows ]; then
		(cd "$stage" && TZ=UTC zip -qrX "$name.zip" -- *)
	else
		(cd "$stage" && tar -czf "$name.tar.gz" --owner=0 --group=0 --sort=name -- *)
	fi
	rm -r "$stage"
	bin/sbom "$version" "$program" >"$name.cdx.json"
}

for platform; do
	os=${platform%/*} arch=${platform#*/}
	name=$to/minictl_${version}_${os}_$arch
	if [ "$os" = linux ]; then server; else client; fi
done

rm -r "$servers"
(cd "$to" && sha256sum minictl_* >SHA256SUMS)
mv "$to" bin/release
ls -1 bin/release/*
