package compose_test

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestOtherProjectNeedsTheStacksName(t *testing.T) {
	folder(t, map[string]string{"compose.yaml": "services: {db: {image: one}}"})
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	const script = "git init -q && git -c user.name=a -c user.email=a@b commit -q --allow-empty -m One && git rev-parse HEAD"
	first, err := exec.CommandContext(t.Context(), "sh", "-c", script).Output()
	if err != nil {
		t.Fatal(err)
	}

	wantRefused := func(firstCommit, line string, want bool) {
		t.Helper()
		d := withoutStacks(t)
		d.Handle("GET /cluster/stacks/shop", clitest.JSON(200, `{"Source": "desk:/acme/shop", "Repository": {"FirstCommit": "`+firstCommit+`"}}`))
		for _, path := range []string{"/cluster/rollouts", "/nodes", "/tasks"} {
			d.Handle("GET "+path, clitest.JSON(200, `[]`))
		}

		r := clitest.Run(t, d, strings.Fields("compose "+line)...)
		isRefused := r.Code == 1 && strings.Contains(r.Err, "desk:/acme/shop") && strings.Contains(r.Err, "--confirm shop")
		hasWritten := slices.ContainsFunc(d.Requests(), func(request string) bool { return !strings.HasPrefix(request, "GET ") })
		if isRefused != want || hasWritten || !want && r.Code != 0 {
			t.Errorf("%s: %+v after %q", line, r, d.Requests())
		}
	}
	for _, line := range []string{
		"down -v", "rm -sf", "stop", "kill", "start", "restart", "pause", "unpause", "scale db=0", "-p shop -f compose.yaml stop",
		"exec db true", "attach db", "cp compose.yaml db:/", "run db",
	} {
		wantRefused("a1", line, true)
	}
	for _, line := range []string{"stop --confirm shop", "down --confirm shop db", "-p shop stop", "stop --dry-run", "ps"} {
		wantRefused("a1", line, false)
	}
	wantRefused(string(first[:12]), "stop", false)
	wantRefused("", "stop", false) // nothing is certain
}
