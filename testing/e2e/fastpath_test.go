package e2e

import (
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestFastPathSetting starts a daemon as one of release 2bbf4e8 may have been set up.
func TestFastPathSetting(t *testing.T) {
	t.Parallel()
	h := start(t, lab.New(t), "host1", "--fast-path")
	wantMatch(t, "info", h.MustMinictl("info"), `(?m)^ Overlay Fast Path: off$`)

	h.StopDaemon()
	h.MustRun("sh", "-c", `echo '{"fast-path": true}' > /run/daemon.json`)
	h.Daemon("--config-file", "/run/daemon.json")
	wantMatch(t, "docker info", h.MustDocker("info", "-f", "{{.SystemStatus}}"), `Overlay Fast Path off`)
}
