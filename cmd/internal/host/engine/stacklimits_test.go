package engine

import (
	"context"
	"testing"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/oci"
)

func TestCgroupOfAStacksContainer(t *testing.T) {
	const shared = "/minictl/acme.stack"
	oneCPU := api.StackLimits{NanoCPUs: 1e9}
	for name, c := range map[string]struct {
		limits                   api.StackLimits
		ownParent, daemonsParent string
		onProbation, isV2        bool
		wantParent               string
		wantCPUs                 int64
	}{
		"without limits":            {wantParent: shared, wantCPUs: 2e9},
		"the daemon's parent":       {ownParent: "/p", daemonsParent: "/p", wantParent: "/p/acme.stack", wantCPUs: 2e9},
		"its own parent":            {ownParent: "/own", wantParent: "/own", wantCPUs: 2e9},
		"limits outrank that":       {limits: oneCPU, ownParent: "/own", isV2: true, wantParent: shared, wantCPUs: 2e9},
		"an upgrade may go back":    {onProbation: true, wantCPUs: 2e9},
		"v1 refuses a higher quota": {limits: oneCPU, wantParent: shared},
	} {
		sc := newStackCgroups(Config{
			Host:        oci.Host{CgroupParent: "/minictl", CgroupV2: c.isV2},
			Defaults:    func() container.Defaults { return container.Defaults{CgroupParent: c.daemonsParent} },
			StackLimits: func(context.Context, string) (api.StackLimits, error) { return c.limits, nil },
			IsSettled:   func() bool { return !c.onProbation },
		})
		spec := &container.Spec{
			Config:     &mobycontainer.Config{Labels: map[string]string{api.LabelStack: "acme"}},
			HostConfig: &mobycontainer.HostConfig{Resources: mobycontainer.Resources{CgroupParent: c.ownParent, NanoCPUs: 2e9}},
		}
		h, _, err := sc.place(t.Context(), spec)
		if err != nil || h.CgroupParent != c.wantParent || h.NanoCPUs != c.wantCPUs {
			t.Fatalf("%s: got %+v, %v", name, h, err)
		}
		if spec.HostConfig.CgroupParent != c.ownParent || spec.HostConfig.NanoCPUs != 2e9 {
			t.Errorf("%s: the stored settings have changed", name)
		}

		sc.host.Missing = []string{oci.FlagCPUs}
		if _, _, err := sc.place(t.Context(), spec); errdefs.IsNotImplemented(err) != c.limits.IsSet() {
			t.Errorf("%s, without the controller: %v", name, err)
		}
	}
}
