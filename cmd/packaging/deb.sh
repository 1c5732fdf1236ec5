#!/usr/bin/env bash
# Packs the files of "make install" into $OUT/minictl_VERSION_ARCH.deb, for $GOARCH if set. Called by "make deb"; needs
# only dpkg-deb.
set -euo pipefail
cd "$(dirname "$0")/../.."

# A fixed date makes the package reproducible.
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
here=cmd/packaging
version=$(sed -n 's/^const Version = "\(.*\)"$/\1/p' cmd/internal/version/version.go)
arch=${GOARCH:-$(dpkg --print-architecture)} # Go and Debian agree on the names amd64 and arm64
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
chmod 755 "$stage"

make --no-print-directory -s install GOARCH="${GOARCH:-}" PREFIX=/usr DESTDIR="$stage" ZSHDIR=/usr/share/zsh/vendor-completions
find "$stage/usr/share/man" -type f -exec gzip -9n {} +
doc=$stage/usr/share/doc/minictl
install -d "$doc" "$stage/DEBIAN"
install -m 644 README.md ARCHITECTURE.md "$doc"
printf 'Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/\n\nFiles: *\nCopyright: The minictl authors\nLicense: Apache-2.0\n On Debian systems the text is in /usr/share/common-licenses/Apache-2.0.\n' >"$doc/copyright"
install -D -m 644 $here/daemon.json "$stage/etc/minictl/daemon.json"
echo /etc/minictl/daemon.json >"$stage/DEBIAN/conffiles"
sed "s/@VERSION@/$version/; s/@ARCH@/$arch/; s/@SIZE@/$(du -sk "$stage" | cut -f1)/" $here/debian/control >"$stage/DEBIAN/control"
install -m 755 $here/debian/{postinst,prerm,postrm} "$stage/DEBIAN"
(cd "$stage" && find usr etc -type f -print0 | LC_ALL=C sort -z | xargs -0 md5sum) >"$stage/DEBIAN/md5sums"
dpkg-deb --root-owner-group -Zgzip --build "$stage" "$OUT/minictl_${version}_$arch.deb" >/dev/null
echo "$OUT/minictl_${version}_$arch.deb"
