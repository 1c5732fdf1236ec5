package deploy

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func TestAdoptedProjectSharesOnlyWithItsNeighbours(t *testing.T) {
	takeover := &Takeover{Project: &composefile.Project{Name: "shop"}, Neighbours: []string{"blog"}}
	ctx := takeover.confirming(t.Context())
	lacking := api.RequesterOf(ctx).Lacking([]string{"acme", "blog", "shop"})
	if !slices.Equal(lacking, []string{"acme"}) {
		t.Errorf("%v are not confirmed", lacking)
	}

	d := &deployer{options: options{takeover: takeover, dryRun: true}, console: console.New(nil, io.Discard, io.Discard)}
	_, err := d.confirmHazards(ctx, api.StackDeploy{}, api.StackPlan{Unconfirmed: lacking, Hazards: []string{"it is acme's"}})
	if err == nil || !strings.Contains(err.Error(), "--confirm acme") {
		t.Errorf("the preview ends with %v", err)
	}
}
