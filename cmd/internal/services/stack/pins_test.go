package stack

import (
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

func TestRelocatedHomeIsNoLongerChosen(t *testing.T) {
	site := api.StackSite{Home: "host3", HomeIsChosen: true}
	h := &records.History{Specs: map[int]*api.ReleaseSpec{1: {StackSite: site}}}
	h.StackSite = site
	h.Releases = []api.Release{{Number: 1, State: api.ReleaseDeployed}}

	relocate(h, 1, "", api.RelocationRequest{From: "host3", To: "host1"})
	if want := (api.StackSite{Home: "host1"}); !h.StackSite.Equal(want) || !h.Specs[1].StackSite.Equal(want) {
		t.Errorf("the stack has %+v, and its release %+v", h.StackSite, h.Specs[1].StackSite)
	}
}
