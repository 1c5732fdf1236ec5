#!/bin/bash
# starttime.sh MINICTL prints runc's share of "run --rm busybox true". runc alone gets the OCI configuration that minictl
# wrote for a container, so both pay for the same mounts and seccomp filter. The runs alternate, to see the same load.
set -euo pipefail
minictl=$1
dir=$(mktemp -d)
id=$("$minictl" run -d busybox sleep 1h)
trap '"$minictl" rm -f "$id" >/dev/null; rm -r "$dir"' EXIT

bundle=$(runc --root /run/minictl/containerd/runc/minictl state "$id" | sed -n 's/.*"bundle": "\(.*\)",/\1/p')
sed -e 's/"sleep","1h"/"true"/' -e "s|\"path\":\"rootfs\"|\"path\":\"$bundle/rootfs\"|" \
  -e 's/"cgroupsPath":"[^"]*/&-alone/' "$bundle/config.json" >"$dir/config.json"

milliseconds() {
  local begin=${EPOCHREALTIME/[.,]/}
  "$@" >&2
  echo $(((${EPOCHREALTIME/[.,]/} - begin) / 1000))
}
for _ in {1..5}; do
  milliseconds "$minictl" run --rm busybox true >>"$dir/whole"
  milliseconds runc --root "$dir/state" run --bundle "$dir" alone >>"$dir/runc"
done

median() { sort -n "$dir/$1" | sed -n 3p; }
whole=$(median whole) runc=$(median runc)
echo "run --rm: $whole ms; runc alone: $runc ms, $((100 * runc / whole)) %"
