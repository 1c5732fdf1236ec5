package e2e

import (
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// Under make test-crun, this test covers two things that crun does not handle by itself.
func TestImageQuirks(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	h := start(t, lab.New(t), "host1")
	h.MustMinictl("run", "--name", "maker", "busybox", "sh", "-ec",
		`mkdir /app; ln -s /srv/uploads /app/uploads; printf '#!/bin/sh\r\ntrue\r\n' >/bin/entry.sh; chmod +x /bin/entry.sh`)
	h.MustMinictl("commit", "maker", "quirks")

	h.MustMinictl("run", "--rm", "-v", "up:/app/uploads", "quirks", "touch", "/app/uploads/photo")
	h.MustMinictl("run", "--rm", "-v", "up:/up", "busybox", "ls", "/up/photo")

	_, errOut, _ := h.Minictl("run", "--rm", "quirks", "entry.sh")
	wantMatch(t, "a script with CRLF", errOut, `exec /bin/entry.sh: no such file or directory`)
	if h.OCIRuntime() == "crun" {
		wantMatch(t, "its explanation", errOut, `Windows line ends`)
	}
}
