package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestChmodOfAMountedFolder types the command that a deploy prints after a chmod.
func TestChmodOfAMountedFolder(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	h := start(t, lab.New(t), "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p := newAppFolder(t, "app")
	p.write("uploads/.gitkeep", "")
	p.write("compose.yaml", sleeper+`services:
  web: {<<: *app, user: "1000", volumes: [{type: bind, source: ./uploads, target: /uploads, x-mount: data}]}`)
	const upload = "minictl compose exec -T web touch /uploads/photo"
	p.run(h, 0, "chmod 755 uploads && minictl deploy")
	p.run(h, 1, upload)

	out := p.run(h, 1, "chmod 777 uploads && minictl deploy 2>&1")
	advice := regexp.MustCompile(`minictl compose run .*chmod.*`).FindString(out)
	if advice == "" {
		t.Fatalf("the deploy names no command:\n%s", out)
	}
	if out := p.run(h, 0, advice+" && "+upload+" && minictl deploy"); strings.Contains(out, "chmod") {
		t.Errorf("the deploy still warns:\n%s", out)
	}
}
