package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestImageOfAnotherHost runs an image where it was never loaded: no registry has it, a member does. The layers that are here
// already are not sent.
func TestImageOfAnotherHost(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	h1.MustMinictl("run", "--name", "src", "busybox", "sh", "-c", "echo from host1 > /page")
	h1.MustMinictl("commit", "src", "shop:1")

	out := h2.MustMinictl("pull", "shop:1")
	wantMatch(t, "pull", out, `(?m)^1: Pulling from host1$`)
	if here, came := strings.Count(out, "Already exists"), strings.Count(out, "Pull complete"); here == 0 || came != 1 {
		t.Errorf("%d layers were here, %d came; want all but one, and one:\n%s", here, came, out)
	}
	wantMatch(t, "run", h2.MustMinictl("run", "--rm", "shop:1", "cat", "/page"), `(?m)^from host1$`)

	for _, h := range []*lab.Host{h1, h2} { // if no host has the image, the registry's error is reported
		if _, errs, code := h.Minictl("pull", "shop:2"); code != 1 || strings.Contains(errs, "host1") {
			t.Errorf("an image that nobody has: %d, %s", code, errs)
		}
	}
}
