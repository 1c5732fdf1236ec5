package cni

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
)

// The specification knows an endpoint by its container and its interface. Weave, Calico and flannel know it by the container
// alone, so an ADD or DEL for one of a container's endpoints changes its siblings. No plugin says which kind it is.

// reference returns the CNI project's own plugins, which keep the endpoints of differently named configurations apart.
func reference() []string {
	return []string{
		"bandwidth", "bridge", "dhcp", "dummy", "firewall", "host-device", "host-local", "ipvlan", "loopback", "macvlan", "portmap",
		"ptp", "sbr", "static", "tap", "tuning", "vlan", "vrf",
	}
}

// foreign returns the configuration's plugins that are not reference plugins.
func (c conf) foreign() []string {
	return slices.DeleteFunc(c.programs(), func(name string) bool { return slices.Contains(reference(), name) })
}

// shared describes a third-party plugin or configuration name that c and o have in common, or returns "". Either can
// make plugins confuse a container's endpoints on the two networks.
func (c conf) shared(o conf) string {
	for _, name := range c.foreign() {
		if slices.Contains(o.foreign(), name) {
			return "plugin " + name
		}
	}
	if c.list.Name == o.list.Name { // firewall chains are named after it and the container
		return "configuration " + c.list.Name
	}
	return ""
}

// makeRoom refuses a new endpoint that plugins could confuse with a working endpoint of the same container. It deletes
// conflicting endpoints that a failed DEL has left, since a later DEL would hit the new endpoint. The container's lock
// must be held.
func (d *Driver) makeRoom(ctx context.Context, c conf, fresh *record) error {
	siblings, err := d.records(func(r *record) bool { return short(r.Container) == short(fresh.Container) })
	if err != nil {
		return err
	}

	for _, r := range siblings {
		o, err := parse(r.Options)
		if err != nil {
			return err
		}
		switch shared := c.shared(o); {
		case shared == "":
		case !r.worksIn(fresh.Sandbox):
			if err := d.delete(ctx, r); err != nil {
				return err
			}
		case !c.multiAttach && !o.multiAttach:
			return fmt.Errorf("network %s shares the CNI %s with the container's network %s, and a second endpoint may damage the first: "+
				"use one of the two or, if the plugins tell a container's interfaces apart, create one with -o %s=true: %w",
				fresh.Name, shared, r.Name, optionMultiAttach, errdefs.ErrConflict)
		}
	}
	return nil
}

// short truncates a container ID to 12 digits. The records written by some versions of minictl hold no more than that.
func short(container string) string { return container[:min(12, len(container))] }

// lock waits until no plugin runs for a container. The specification forbids parallel calls, even for different endpoints.
// The plugins' time limits bound the wait.
func (d *Driver) lock(container string) (unlock func()) {
	key, mine := short(container), make(chan struct{})
	for {
		other, taken := d.busy.LoadOrStore(key, mine)
		if !taken {
			return func() { d.busy.Delete(key); close(mine) }
		}
		<-other.(chan struct{})
	}
}

// withRecord calls fn with an endpoint's record, if it has one, and holds its container's lock meanwhile.
func (d *Driver) withRecord(ctx context.Context, id netdriver.EndpointID, fn func(context.Context, *record) error) error {
	r, err := d.load(id)
	if err != nil || r == nil {
		return err
	}
	defer d.lock(r.Container)()

	if r, err = d.load(id); err != nil || r == nil { // the lock's last holder may have deleted it
		return err
	}
	return fn(ctx, r)
}
