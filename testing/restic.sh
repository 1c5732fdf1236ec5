#!/usr/bin/env bash
# restic.sh unpacks the restic of Debian 11, 12 and 13 as bin/peer/restic/SUITE/restic. Nothing is installed.
set -euo pipefail
cd "$(dirname "$0")/.."
. testing/apt.sh

for suite in bullseye bookworm trixie; do
  if [ ! -x "bin/peer/restic/$suite/restic" ]; then
    use_debian "$suite"
    unpack restic
    install -D "$unpacked/usr/bin/restic" "bin/peer/restic/$suite/restic"
  fi
done
