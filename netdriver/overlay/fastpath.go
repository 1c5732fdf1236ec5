package overlay

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver/fastpath"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
	"github.com/minictl/minictl/runtime/wait"
)

// The fast path is a set of BPF programs that carry overlay packets directly between containers and the host's
// interface. It bypasses the firewall too. So the hosts regularly send each other probe packets through the kernel's
// usual path, and use the fast path only for peers whose probes the firewall lets in.

// fastPathRetry is the pause after the fast path has failed to start, or a round of probes has returned an error.
const fastPathRetry = 10 * time.Second

// RunFastPath makes overlay packets bypass the host's IP stack until ctx ends; see package fastpath. It calls report
// after every probe or failure, even if the state is unchanged.
func (d *Driver) RunFastPath(ctx context.Context, report func(fastpath.State)) {
	for ctx.Err() == nil {
		if err := d.serveFastPath(ctx, report); err != nil {
			report(fastpath.State{Obstacle: err.Error()})
			wait.Sleep(ctx, fastPathRetry)
		}
	}
}

// serveFastPath opens the fast path and probes it periodically. It returns nil when ctx ends or SetDataPath closes the
// fast path because this host's end of the tunnels has changed.
func (d *Driver) serveFastPath(ctx context.Context, report func(fastpath.State)) error {
	d.mu.Lock()
	host, err := fastpath.Open(d.path)
	d.fast.Store(host)
	ids := slices.Collect(maps.Keys(d.networks))
	d.mu.Unlock()
	if err != nil {
		return err
	}
	defer d.closeFastPath()

	for _, id := range ids {
		nw := d.acquire(id) // locks nw.mu
		// A network whose namespace cannot be opened, as when it is absent from this host, is left out.
		if c, err := nl.At(d.file(id)); err == nil {
			d.syncFastPath(c, nw)
			c.Close()
		}
		nw.mu.Unlock()
	}

	for range wait.Every(ctx, fastpath.ProbeInterval) {
		state, err := host.Probe()
		if err != nil || d.fast.Load() != host {
			return err
		}
		report(state)
	}
	return nil
}

// closeFastPath returns only when no packet takes the fast path any more, even if another caller has begun to close it.
func (d *Driver) closeFastPath() {
	host := d.fast.Load()
	if host == nil {
		return
	}
	if err := host.Close(); err != nil {
		d.log.Warn("cannot remove all of the fast path", "err", err)
	}
	d.fast.CompareAndSwap(host, nil)
}

// syncFastPath gives the fast path a network's present ports and FDB. If that fails, the network works without it.
func (d *Driver) syncFastPath(c *nl.Conn, nw *network) {
	host := d.fast.Load()
	if host == nil {
		return
	}

	var err error
	if described := d.describeForFastPath(c, nw); len(described.Ports) > 0 {
		err = host.Set(c, described)
	} else {
		err = host.Remove(d.file(nw.id))
	}
	if err != nil {
		d.log.Warn("a network does without the fast path", "network", nw.id, "err", err)
	}
}

// describeForFastPath returns a network's ports and FDB. The result has no ports if the network must not use the fast
// path.
func (d *Driver) describeForFastPath(c *nl.Conn, nw *network) (described fastpath.Network) {
	// seen caches the VXLAN device's index and FDB. The index is 0 if there is no device, or if the cache has expired.
	if nw.spec == nil || nw.seen.tunnel == 0 || Encrypted(nw.spec.Options) {
		return described
	}
	if o, _ := parse(*nw.spec); o.open { // without anti-spoofing, containers may use MACs that only the bridge learns
		return described
	}
	tunnel, err := c.Link(tunnelName)
	if err != nil {
		return described
	}

	described = fastpath.Network{Namespace: d.file(nw.id), VNI: nw.spec.VNI, Remote: nw.seen.fdb}
	attached, _ := sandbox.Attached(c, tunnel.Master) // after an error there are no ports, and so no fast path
	for _, a := range attached {
		local := nw.endpoints[a.ID]
		if mac, isKnown := nl.MAC(local.endpoint.MAC); isKnown {
			described.Ports = append(described.Ports, fastpath.Port{Index: a.Port.Index, MAC: mac, Sandbox: local.sandbox.Path})
		}
	}
	return described
}

// clearFastPath detaches an earlier daemon's fast path classifiers from the bridge's ports. Their BPF maps are no
// longer updated, so the classifiers must be removed before the network first changes.
func (nw *network) clearFastPath(c *nl.Conn) error {
	if nw.cleared {
		return nil
	}

	err := c.EachLink(func(l nl.Link) error {
		if l.Master == 0 {
			// Not a bridge port. The fast path's veth to the host keeps its classifier, and goes on delivering incoming
			// packets until fastpath.Prune removes it.
			return nil
		}
		if err := c.RemoveFilter(l.Index, nl.FastPathFilter); !errdefs.IsNotFound(err) {
			return err
		}
		return nil
	})
	nw.cleared = err == nil

	return err
}
