package engine

import (
	"context"
	"errors"
	"testing"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/image"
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
		"v1 refuses a higher quota": {limits: oneCPU, wantParent: shared, wantCPUs: 1e9},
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

func TestOnlyKnownLimitsKeepAContainerFromStarting(t *testing.T) {
	var limits api.StackLimits
	readErr := errors.New("damaged")
	sc := newStackCgroups(Config{
		Host:        oci.Host{CgroupParent: "/minictl-test-missing"},
		Containers:  new(inventory.Inventory),
		Defaults:    func() container.Defaults { return container.Defaults{} },
		StackLimits: func(context.Context, string) (api.StackLimits, error) { return limits, readErr },
		IsSettled:   func() bool { return true },
	})
	spec := &container.Spec{
		Config: &mobycontainer.Config{Labels: map[string]string{api.LabelStack: "acme"}}, HostConfig: &mobycontainer.HostConfig{},
	}

	if _, stack, err := sc.place(t.Context(), spec); stack != "acme" || err != nil {
		t.Errorf("with a damaged policy, the container is in the cgroup of %q: %v", stack, err)
	}
	if warnings, err := sc.enforceAtStart(t.Context(), "acme"); len(warnings) != 1 || err != nil {
		t.Errorf("a damaged policy: %q, %v", warnings, err)
	}

	limits, readErr = api.StackLimits{Pids: 5}, nil
	if _, err := sc.enforceAtStart(t.Context(), "acme"); err == nil {
		t.Error("a container starts without its stack's limit")
	}
}

// An image that was committed from a stack's container has the stack's label.
func TestImageDoesNotPutAContainerIntoAStack(t *testing.T) {
	var img image.Image
	img.Config.Config.Cmd = []string{"sh"}
	img.Config.Config.Labels = map[string]string{api.LabelStack: "acme"}
	cr := &Creator{defaults: func() container.Defaults { return container.Defaults{} }}

	for want, labels := range map[string]map[string]string{"": nil, "shop": {api.LabelStack: "shop"}} {
		spec := &container.Spec{Config: &mobycontainer.Config{Labels: labels}, HostConfig: &mobycontainer.HostConfig{}}
		if _, err := cr.completeConfig(spec.Config, spec.HostConfig, img); err != nil || stackOf(spec) != want {
			t.Errorf("the container is in stack %q, want %q: %v", stackOf(spec), want, err)
		}
	}
}
