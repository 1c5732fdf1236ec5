#!/usr/bin/env bash
# Lists the packages of the command line that the client for $GOOS is made of.
set -euo pipefail
cd "$(dirname "$0")/.."

go list -tags no_rdt -deps ./cmd/minictl | grep '^github.com/minictl/minictl/cmd/internal/cli'
