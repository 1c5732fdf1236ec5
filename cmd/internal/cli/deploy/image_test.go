package deploy

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func TestOnlyARunningImageIsFetchedWithoutPreflight(t *testing.T) {
	running := "app:1@sha256:" + strings.Repeat("a", 64)
	pinned := serviceOf("shop_web", func(s *api.ReleaseService) { s.Spec.TaskTemplate.ContainerSpec.Image = running })
	r := newImageResolver(&deployer{console: console.New(nil, io.Discard, io.Discard)}, stackOf(pinned, serviceOf("shop_unpinned")))
	r.preflight = func() error { return errors.New("refused") }

	for ref, isChecked := range map[string]bool{running: false, "app:1": true, "app:1@sha256:" + strings.Repeat("b", 64): true} {
		if err := r.announce("pull", ref); (err != nil) != isChecked {
			t.Errorf("%s: got %v", ref, err)
		}
	}
}
