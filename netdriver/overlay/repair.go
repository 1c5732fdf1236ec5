package overlay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// Repair undoes outside changes to the networks that have local endpoints. It returns the number of corrections by
// kind: "link", "fdb" and "neighbour". It continues after errors.
func (d *Driver) Repair(ctx context.Context) (drift map[string]int, err error) {
	d.mu.Lock()
	ids := slices.Sorted(maps.Keys(d.networks))
	d.mu.Unlock()

	drift = map[string]int{}
	var errs []error
	for _, id := range ids {
		if err := d.repair(ctx, id, drift); err != nil {
			errs = append(errs, fmt.Errorf("repair network %.12s: %w", id, err))
		}
	}
	return drift, errors.Join(errs...)
}

func (d *Driver) repair(ctx context.Context, id netdriver.NetworkID, drift map[string]int) error {
	if !d.known(id) {
		return nil // removed meanwhile
	}

	nw := d.acquire(id) // locks nw.mu
	defer nw.mu.Unlock()
	if nw.spec == nil || len(nw.endpoints) == 0 {
		return nil
	}

	missing, err := d.missing(nw)
	if err != nil {
		return err
	}
	if missing > 0 {
		drift["link"] += missing
		return d.ensure(ctx, nw) // also rewrites the tunnel's FDB and neighbour entries
	}

	c, err := nl.At(d.file(id))
	if err != nil {
		return err
	}
	defer c.Close()

	nw.seen.expire() // makes syncTables compare with the kernel's entries instead of the cached ones
	todo, err := d.syncTables(c, nw)
	drift["fdb"] += len(todo.setFDB) + len(todo.deleteFDB)
	drift["neighbour"] += len(todo.setNeighbours) + len(todo.deleteNeighbours)

	unfiltered, isolationErr := nw.repairIsolation(c)
	if unfiltered > 0 {
		drift["link"] += unfiltered
	}
	err = errors.Join(err, isolationErr)

	for endpoint := range nw.gateways {
		wasWrong, gatewayErr := nw.connectGateway(c, endpoint)
		if wasWrong {
			drift["link"]++
		}
		err = errors.Join(err, gatewayErr)
	}
	return err
}

// missing counts a network's links that are absent or down. If the namespace or the bridge is affected, it returns 1
// without looking further.
func (d *Driver) missing(nw *network) (n int, err error) {
	if !sandbox.Exists(d.file(nw.spec.ID)) {
		return 1, nil
	}

	want, err := d.deviceSpec(nw)
	if err != nil {
		return 0, err
	}

	c, err := nl.At(d.file(nw.spec.ID))
	if err != nil {
		return 0, err
	}
	defer c.Close()

	br, err := c.Link(bridgeName)
	if err != nil && !errdefs.IsNotFound(err) {
		return 0, err
	}
	if !br.Up {
		return 1, nil
	}

	tunnel, err := c.Link(tunnelName)
	if err != nil && !errdefs.IsNotFound(err) {
		return 0, err
	}
	// A tunnel is expected only if it has a local address. keep means that the daemon does not know that address yet,
	// and leaves an earlier daemon's tunnel alone.
	if !tunnel.Up && want.tunnel.Local.IsValid() && !want.keep {
		n++
	}

	attached, err := sandbox.Attached(c, br.Index)
	if err != nil {
		return 0, err
	}

	absent := maps.Clone(nw.endpoints)
	for _, a := range attached {
		delete(absent, a.ID)
	}
	for _, p := range absent {
		if sandbox.Exists(p.sandbox.Path) { // otherwise the container is gone, and needs no link
			n++
		}
	}
	return n, nil
}
