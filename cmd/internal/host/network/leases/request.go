package leases

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/container"
)

// Request keeps a container's static addresses (--ip) from being chosen automatically while the container exists.
//
// The address itself is taken at the start. Until then another container may request and take it, because docker
// compose creates a service's new container before it removes the old one. On a local network the container's spec is
// record enough.
func (l *Leases) Request(ctx context.Context, spec *container.Spec, key string, u *undo.Steps) error {
	asked := container.StaticAddresses(spec.Networks[key])
	if len(asked) == 0 {
		return nil
	}
	n, err := l.cfg.Networks.FindFor(ctx, spec, key)
	if errdefs.IsNotFound(err) {
		return nil // docker reports an unknown network at the start
	}
	if err != nil || n.IPAM != "" || n.CNI() || n.PerHost() { // a plugin, or this host's instance, gives the address when it is used
		return err
	}

	for _, a := range asked {
		pool, err := n.Pool(a)
		if err != nil {
			return err
		}
		if !n.Global() {
			continue
		}

		user := UserOf(spec, "", true)
		_, err = l.Take(ctx, n, pool, a, user)
		switch {
		case err == nil:
			u.Add(func(ctx context.Context) { l.DropRequest(ctx, n, a, spec.ID) })
		case errors.As(err, &keptError{}):
			return err
		case errdefs.IsPermissionDenied(err): // another container has it, or requests it, now
			l.queue(ctx, n.ID, a, l.lease(user))
		case errdefs.IsUnavailable(err):
			l.Wake() // Reconcile tells the cluster later
		default:
			return err
		}
	}
	return nil
}

// DropRequests ends all requests of a container that is being removed.
func (l *Leases) DropRequests(ctx context.Context, spec *container.Spec) {
	for key, set := range spec.Networks {
		for _, a := range container.StaticAddresses(set) {
			if n, err := l.cfg.Networks.FindFor(ctx, spec, key); err == nil {
				l.DropRequest(ctx, n, a, spec.ID)
			}
		}
	}
}

// DropRequest ends a container's request for one address.
func (l *Leases) DropRequest(ctx context.Context, n *catalog.Network, a netip.Addr, containerID string) {
	if !n.Global() {
		return
	}
	l.giveBack(ctx, n.ID, a, ending{container: containerID})
}

// FreeGone frees the addresses of vanished containers, and reports whether there were any. It fails for a container on
// another live host. matches selects the containers; ref is the user's name for them.
func (l *Leases) FreeGone(ctx context.Context, n *catalog.Network, ref string, matches func(id, name string) bool) (found bool, err error) {
	held, err := l.readLeasesFromLeader(ctx, n.ID)
	if err != nil {
		return false, l.cfg.Explain("disconnect "+ref, err)
	}

	for a, h := range held {
		if h.isVirtualIP() || h.damaged || !matches(h.Container, h.Name) {
			continue
		}
		if h.Node != l.self() && l.alive(h.Node) {
			host := l.nodeName(h.Node)
			err := apierror.Conflict("container %s is on host %s, which is alive: disconnect it there", h.Name, host)
			return found, apierror.With(err, apierror.Detail{Hosts: []string{host}})
		}
		found = true
		l.DropRequest(ctx, n, a, h.Container)
	}
	return found, nil
}

// requests reports whether a container has a as a static address, on any network.
func requests(c state.Container, a netip.Addr) bool {
	for _, set := range c.Spec.Networks {
		if slices.Contains(container.StaticAddresses(set), a) {
			return true
		}
	}
	return false
}

// successor returns the lease that replaces old: the lease of another local container that requests the address, else
// of old's heir (a waiting container on another host), else the zero lease.
func (l *Leases) successor(ctx context.Context, networkID string, a netip.Addr, old lease) lease {
	for _, c := range l.cfg.Containers.Records() {
		if c.Spec.ID == old.Container || !requests(c, a) {
			continue
		}
		all, _, err := l.cfg.Networks.Global(ctx, false)
		if err != nil {
			break
		}
		if next := l.usesOf(c, all)[networkID][a]; next.Static {
			next.Endpoint, next.Heir = "", next.heirAfter(lease{Heir: old.Heir})
			return next
		}
	}

	if !l.isMember(old.Heir.Node) {
		return lease{}
	}
	return old.Heir.lease()
}

// queue records a local container as next in line (the heir) for an address that another host holds, unless the lease
// already has an heir.
func (l *Leases) queue(ctx context.Context, networkID string, a netip.Addr, want lease) {
	ctx, done := l.cfg.LocalStore.WithLeader(ctx, cluster.ShortLeaderWait)
	defer done()
	err := l.change(ctx, networkID, a, func(old lease) (lease, bool) {
		free := old.Node != want.Node && !old.reserved() && old.Heir == heir{}
		if free {
			old.Heir = heir{want.Node, want.Container, want.Name, want.Service}
		}
		return old, free
	})
	if err != nil {
		l.cfg.Log.Warn("the cluster is told later which address a container requests", "container", want.Container, "address", a, "err", err)
	}
}
