#!/usr/bin/env bash
# package.sh DIRECTORY FORMAT... packs the files of "make install" for $GOARCH as deb, rpm or tar.gz, and prints the paths.
# $OUT is the folder of the programs. A tar.gz also gets those for other processors from the folders linux_ARCH in $SERVERS.
set -euo pipefail
umask 022
to=$1
shift
cd "$(dirname "$0")/../.."

version=$(bin/minictl --version | cut -d' ' -f3)
# In a package's version, a prerelease begins with "~" and has no hyphens.
PACKAGE_VERSION=$(sed 's/-/~/; s/-/./g' <<<"$version")
STAGE=$(mktemp -d)
documents=$(mktemp -d)
trap 'rm -rf "$STAGE" "$documents"' EXIT
export PACKAGE_VERSION STAGE

cmd/packaging/documents.sh "$documents" "$OUT"

stage() {
	rm -rf "${STAGE:?}"/*
	make --no-print-directory -s install GOARCH="$GOARCH" DESTDIR="$STAGE" PREFIX="$1" ZSHDIR="$1/share/zsh/$2"
	install -D -m 644 -t "$STAGE$1/share/doc/minictl" ARCHITECTURE.md "$documents"/*
	gzip -9nr "$STAGE$1/share/man"
}

for format; do
	file=$to/minictl_${version}_linux_$GOARCH.$format
	case $format in
	deb) stage /usr vendor-completions ;;
	rpm) stage /usr site-functions ;;
	tar.gz) stage /usr/local site-functions ;;
	esac

	if [ "$format" = tar.gz ]; then
		mkdir -p "$STAGE/usr/local/libexec"
		cp -R "$SERVERS" "$STAGE/usr/local/libexec/minictl"
		rm -r "$STAGE/usr/local/libexec/minictl/linux_$GOARCH"
		tar -czf "$file" --owner=0 --group=0 --sort=name --mtime="@$SOURCE_DATE_EPOCH" -C "$STAGE/usr/local" bin lib libexec share
	else
		bin/nfpm package --config cmd/packaging/nfpm.yaml --target "$file" >/dev/null
	fi
	echo "$file"
done
