#!/usr/bin/env bash
# documents.sh DIRECTORY BUILT writes the documents that every archive and package carries. BUILT is the folder of its program.
set -euo pipefail
to=$1
built=$2
cd "$(dirname "$0")/../.."

install -D -m 644 -t "$to" README.md CHANGELOG.md LICENSE
gzip -dc "$built/notices.gz" >"$to/THIRD_PARTY_NOTICES"
