package endpoints

import (
	"context"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/container"
)

// ForBuild creates a sandbox on the default bridge for one step of a build, and returns its path and its resolv.conf. u removes
// it, also after an error.
func (e *Endpoints) ForBuild(ctx context.Context, u *undo.Steps) (path string, resolvConf []byte, err error) {
	spec := &container.Spec{
		ID:           state.NewID(),
		Name:         "build",
		NetworkOrder: []string{network.NetworkBridge},
		Config:       &mobycontainer.Config{},
		HostConfig:   &mobycontainer.HostConfig{NetworkMode: network.NetworkBridge},
	}

	status, err := e.AttachUnlisted(ctx, spec, u)
	if err != nil {
		return "", nil, err
	}
	resolvConf, err = e.cfg.Names.ForBuild(ctx, spec, status, u)
	return status.SandboxPath, resolvConf, err
}

// AttachUnlisted creates the sandbox and the only endpoint of a container that is not in the inventory. u removes them, also
// after an error. Nothing is saved: after a crash, SweepSandboxes finds a sandbox that no container has.
func (e *Endpoints) AttachUnlisted(ctx context.Context, spec *container.Spec, u *undo.Steps) (status state.Status, err error) {
	plans, err := e.plan(ctx, spec, nil)
	if err != nil {
		return status, err
	}
	sb, err := e.sandboxFor(ctx, spec, u)
	if err != nil {
		return status, err
	}

	// Avoid e.create here: its connect event would name a container that nobody can inspect.
	ep, err := e.allocate(ctx, spec, plans[0], u)
	if err != nil {
		return status, err
	}
	if err := e.join(ctx, plans[0].network, &ep, sb, u); err != nil {
		return status, err
	}

	status.SandboxPath, status.Endpoints = sb.Path, []state.Endpoint{ep}
	return status, nil
}
