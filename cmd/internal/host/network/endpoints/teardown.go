package endpoints

import (
	"context"
	"slices"

	"github.com/moby/moby/api/types/events"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/netdriver"
)

// Teardown takes a stopped container off its networks. Data that it has yet to send is lost, unless Flush has come first.
//
// The order ensures that no host sends to a reused address: other hosts drop the container's records, then its
// interfaces are deleted, then its addresses are freed. Addresses leased from the cluster are not freed yet: the caller
// passes the returned endpoints to Release.
func (e *Endpoints) Teardown(ctx context.Context, c *inventory.Container) (left []state.Endpoint) {
	spec, status := c.Spec(), c.Status()
	e.cfg.Names.Stop(c)
	failpoint.Reach("leave")
	e.cfg.Backends.Exited(ctx, c)
	e.cfg.HostAccess.Remove(ctx, c.ID)
	failpoint.Reach("leave-told")

	if mayUnplug(status.Endpoints) {
		e.unplugging.RLock()
		defer e.unplugging.RUnlock()
		if err := e.unplug(status); err != nil {
			e.cfg.Log.Error("unplug container", "container", c.ID, "err", err)
		}
	}

	for _, ep := range status.Endpoints {
		n := e.cfg.Networks.Reader.NetworkOf(ctx, ep)
		e.cfg.Networks.Attachments.Leave(ctx, n, ep)
		failpoint.Reach("leave-unplugged")
		if n.Global() && n.IPAM == "" {
			left = append(left, ep)
		} else {
			e.cfg.Networks.Addresses.ReleaseAll(ctx, n, &ep)
		}
		e.cfg.Networks.Events.PublishEndpoint(n, events.ActionDisconnect, c.ID)
	}

	e.cfg.Ports.Release(spec.Name)
	if status.SandboxPath != "" && !spec.HostConfig.NetworkMode.IsContainer() {
		if err := e.removeSandbox(status.SandboxPath); err != nil {
			e.cfg.Log.Error("remove network namespace", "container", c.ID, "err", err)
		}
	}

	// The caller saves this. Repeating the steps above after a crash is harmless.
	c.Edit(func(s *state.Status) { s.Endpoints, s.Serves = nil, nil })

	e.cfg.Names.Invalidate(status.Endpoints)
	e.cfg.Backends.UpdateNeighbours(ctx, c, status.Endpoints)
	return left
}

// mayUnplug reports whether a container's interfaces may be deleted before its drivers are told.
func mayUnplug(endpoints []state.Endpoint) bool {
	if len(endpoints) == 1 && len(endpoints[0].Ports) > 0 {
		return false // the driver closes the ports first, so that clients are refused rather than kept waiting
	}
	byCNI := func(ep state.Endpoint) bool { return ep.Driver == netdriver.TypeCNI } // CNI plugins expect their interfaces to exist
	return len(endpoints) > 0 && !slices.ContainsFunc(endpoints, byCNI)
}

// unplug deletes the interfaces of all a container's endpoints at once. Each deletion waits for the kernel, and the drivers would do them
// one after the other, for all of the host's containers. Other interfaces stay: a container that shares the namespace may have made them.
func (e *Endpoints) unplug(status state.Status) error {
	var g errgroup.Group
	var names []string
	for _, ep := range status.Endpoints {
		if ep.Hidden() {
			g.Go(func() error { return e.cfg.Networks.Attachments.UnplugHidden(ep) })
		} else {
			names = append(names, ep.Interface)
		}
	}
	g.Go(func() error { return e.cfg.Sandboxes.DeleteNamedInterfaces(status.SandboxPath, names) })
	return g.Wait()
}

// Release frees the addresses that Teardown returned. The caller must have saved the container without its endpoints.
//
// A crash in between only leaks addresses, which leases.Reconcile finds. In the other order the next daemon would free them a
// second time, when another host may have them.
func (e *Endpoints) Release(ctx context.Context, left []state.Endpoint) {
	for _, ep := range left {
		e.cfg.Networks.Addresses.ReleaseAll(ctx, e.cfg.Networks.Reader.NetworkOf(ctx, ep), &ep)
		failpoint.Reach("leave-freed")
	}
}
