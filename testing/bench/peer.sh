#!/usr/bin/env bash
# peer.sh SUITE unpacks the Docker Engine of that Debian release, and what it calls, into bin/peer/SUITE. Nothing is installed: an
# installed engine would start.
set -euo pipefail
cd "$(dirname "$0")/../.."
suite=$1 to=bin/peer/$1
[ ! -x "$to/bin/iptables" ] || exit 0

# Debian 13's engine runs on Debian 12's C library, but its iptables and runc do not. Docker uses the machine's runc, as minictl does.
engine=(docker.io containerd)
[ "$suite" = bookworm ] || engine+=(docker-cli)
tools=(tini iptables libdevmapper1.02.1 libip4tc2 libip6tc2 libnetfilter-conntrack3 libnfnetlink0 libnftnl11 libxtables12)

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
mkdir -p "$tmp/lists/partial"
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | sort -u | sed -n 1p)
for s in bookworm "$suite"; do
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] ${mirror:-http://deb.debian.org/debian} $s main"
done | sort -u >"$tmp/sources.list"

# With lists of its own, so that the machine's stay as they are.
apt() {
  (cd "$tmp" && apt-get -qq -o APT::Sandbox::User="$(id -un)" -o Dir::Etc::SourceList="$tmp/sources.list" -o Dir::Etc::SourceParts=/dev/null \
    -o Dir::State::Lists="$tmp/lists" -o Dir::State::Status=/dev/null -o Dir::Cache="$tmp" "$@")
}
if ! { apt update && apt download "${engine[@]/%//$suite}" "${tools[@]/%//bookworm}"; }; then
  echo "no Docker Engine to compare with: the figures will be minictl's alone" >&2
  exit 0
fi

mkdir -p "$to/bin"
for deb in "$tmp"/*.deb; do dpkg-deb -x "$deb" "$to"; done
# Which of its two iptables a machine uses is a choice that Debian makes when the package is installed.
for name in ip6tables iptables; do ln -sfn ../usr/sbin/xtables-nft-multi "$to/bin/$name"; done
