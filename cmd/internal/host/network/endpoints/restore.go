package endpoints

import (
	"context"
	"errors"
	"slices"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/ctrd"
)

// Restore joins a running container's endpoints again after a restart of the daemon; drivers repair only missing parts.
// Without a task the resolver is not resumed.
func (e *Endpoints) Restore(ctx context.Context, c *inventory.Container, task *ctrd.Task) error {
	spec, st := c.Spec(), c.Status()
	if spec.HostConfig.NetworkMode.IsContainer() {
		return e.cfg.HostAccess.Update(ctx, &spec, nil)
	}

	sb := netdriver.Sandbox{ID: c.ID, Path: st.SandboxPath}
	var errs []error
	now, changing, byPlugin := slices.Clone(st.Endpoints), inChange(c), false
	for i := range now {
		ep := &now[i]
		n := e.cfg.Networks.Reader.NetworkOf(ctx, *ep)
		byPlugin = byPlugin || n.CNI() || e.cfg.Networks.Drivers.IsPlugin(n.Driver)
		if !n.Global() && !n.CNI() {
			e.cfg.Leases.Local.Hold(n, *ep)
		}
		errs = append(errs, e.cfg.Ports.Restore(spec.Name, ep))
		if changing {
			errs = append(errs, e.cfg.Networks.Attachments.Join(ctx, n, ep, sb, nil))
		} else {
			errs = append(errs, e.cfg.Networks.Attachments.Rejoin(ctx, n, ep, sb))
		}
	}

	// A plugin may have changed the endpoints while joining them.
	if byPlugin {
		c.Update(func(s *state.Status) { s.Endpoints = now })
	}
	if slices.ContainsFunc(now, func(ep state.Endpoint) bool { return ep.OnCluster() }) {
		errs = append(errs, e.cfg.Balancer.Adopt(ctx, st.SandboxPath)) // the rules are updated once the members are known
	}
	if e.cfg.Names.NeedsResolver(&spec, now) && task != nil {
		errs = append(errs, e.cfg.Names.Resume(ctx, c, task, st.SandboxPath))
	}

	errs = append(errs, e.cfg.HostAccess.Update(ctx, &spec, now))

	e.cfg.Announcer.Publish(ctx, e.cfg.Announcer.Records(&spec, now, st.Serves), nil)
	return errors.Join(errs...)
}
