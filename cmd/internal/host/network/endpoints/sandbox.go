package endpoints

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// sandboxFor creates a container's network namespace, or returns the namespace that it shares with another container.
// It returns the zero Sandbox for host networking.
func (e *Endpoints) sandboxFor(ctx context.Context, spec *container.Spec, u *undo.Steps) (sb netdriver.Sandbox, err error) {
	switch mode := spec.HostConfig.NetworkMode; {
	case mode.IsHost():
		return sb, nil
	case mode.IsContainer():
		return e.sandboxOf(mode.ConnectedContainer())
	}

	if err := failpoint.Step("sandbox"); err != nil {
		return sb, err
	}

	path := filepath.Join(e.cfg.SandboxDir, spec.Short())
	u.Add(func(context.Context) { _ = e.removeSandbox(path) })
	if sb, err = e.cfg.Sandboxes.Create(ctx, path); err != nil {
		return sb, fmt.Errorf("make network namespace: %w", err)
	}
	failpoint.Reach("sandbox-made")
	sb.ID = spec.ID
	return sb, nil
}

// sandboxOf returns the network namespace of another, running container.
func (e *Endpoints) sandboxOf(ref string) (sb netdriver.Sandbox, err error) {
	other, err := e.cfg.Containers.Find(ref)
	if err != nil {
		return sb, err
	}

	st := other.Status()
	switch {
	case !st.Running():
		return sb, apierror.Conflict("cannot join network of a non running container: %s", other.ID)
	case other.Spec().HostConfig.NetworkMode.IsHost():
		return sb, nil
	}
	return netdriver.Sandbox{ID: other.ID, Path: st.SandboxPath}, nil
}

// SweepSandboxes removes the network namespaces that no container has. A crash during a start leaves them behind.
func (e *Endpoints) SweepSandboxes() {
	used := map[string]bool{}
	for _, c := range e.cfg.Containers.All() {
		used[c.Status().SandboxPath] = true
	}

	all, err := e.cfg.Sandboxes.List(e.cfg.SandboxDir)
	if err != nil {
		e.cfg.Log.Error("list network namespaces", "err", err)
	}
	for _, name := range all {
		if path := filepath.Join(e.cfg.SandboxDir, filepath.Base(name)); !used[path] {
			// Delete the interfaces now. The kernel would do so later, and by then their overlay may have taken their
			// addresses for local ones.
			_ = e.cfg.Sandboxes.DeleteInterfaces(path) // path may be a plain file, not a namespace
			if err := e.removeSandbox(path); err != nil {
				e.cfg.Log.Error("remove an unused network namespace", "err", err)
			}
		}
	}
}

// removeSandbox removes a container's network namespace.
func (e *Endpoints) removeSandbox(path string) error {
	e.cfg.Balancer.Forget(path)
	return e.cfg.Sandboxes.Remove(path)
}
