#!/usr/bin/env bash
# Lists the packages below cmd/internal/cli that the client for $GOOS is made of. The tests of cli itself need Linux's terminals, and
# those of composefile need packages of the daemon, so these two are left out.
set -euo pipefail
cd "$(dirname "$0")/.."

go list -tags no_rdt -deps ./cmd/minictl | grep '^github.com/minictl/minictl/cmd/internal/cli/' | grep -v '/composefile$'
